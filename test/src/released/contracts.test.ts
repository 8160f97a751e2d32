// Programs with the contract package of a release, and the file that it exports, work with the current dispatcher.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import type * as Contract from '@trunkline/contract';
import type * as Publisher from '@trunkline/contract/publisher';
import type * as Subscriber from '@trunkline/contract/subscriber';
import { silentLog as log } from '@trunkline/proto/internal';
import type * as z from 'zod';
import { ADA } from '../dispatcher/per-user/shop.js';
import { runScript } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { RELEASES, requires } from '../support/requirements.js';
import { access } from './access.js';
import { buildRelease } from './versions.js';

/** Its source is also saved as the module that `trunkline contract` exports, so it uses only its parameters. */
const shopOf = (kinds: typeof Contract, zod: typeof z) =>
  kinds.defineContract({
    price: kinds.value(1, { body: zod.string() }),
    trades: kinds.events(2, { body: zod.string() }),
    orders: kinds.table(3, { perUser: true, body: zod.string() }),
    quote: kinds.call(4, { params: zod.object({ kg: zod.number().positive() }), body: zod.number() }),
    place: kinds.command(5, { perUser: true, body: zod.string() }),
    inbox: kinds.push(6, { perUser: true, body: zod.string() }),
    ship: kinds.queue(41, { body: zod.string() }),
  });

async function first(messages: AsyncIterable<{ json(): unknown }>): Promise<unknown> {
  for await (const message of messages) return message.json();
  return assert.fail('no message');
}

for (const release of RELEASES) {
  test(`every kind of a contract of ${release} is served`, requires('git', 'git-history'), async (t) => {
    const released = await buildRelease(release);
    const [source, file] = [join(released.root, 'shop.mjs'), join(released.root, 'shop.contract.json')];
    const imports = `import * as kinds from '@trunkline/contract';\nimport * as z from 'zod';`;
    writeFileSync(source, `${imports}\nexport default (${shopOf})(kinds, z);\n`);
    const exporter = runScript(t, [released.command, 'contract', source, file]);
    assert.equal(await exporter.exited, 0, exporter.err);
    const shop: ReturnType<typeof shopOf> = (await import(pathToFileURL(source).href)).default;
    const acknowledge = [{ finding: 'any-user', role: 'user' }];
    const more = { contracts: [file], access, acknowledge, dataDirectory: 'data', drain: '50ms' };
    const { address } = await InProcessDaemon.start(t, [], more);

    const publisher = await released.import<typeof Publisher>('contract/dist/publisher.js');
    const subscriber = await released.import<typeof Subscriber>('contract/dist/subscriber.js');
    await using provider = await publisher.connect(address, { log, token: 'backend' });
    await using worker = await subscriber.connect(address, { log, token: 'backend' });
    await using client = await subscriber.connect(address, { log, token: ADA });
    provider.provide(shop.price, ({ respond }) => respond('a price'));
    provider.provide(shop.trades, ({ respond }) => respond('a trade'));
    provider.provideTable(shop.orders, ({ user, replace }) => replace([['7', `order of ${user}`]]));
    provider.provideCall(shop.quote, ({ params }) => params.kg * 100);
    provider.provideCall(shop.place, async ({ user }) => `job ${await provider.publish(shop.ship, user)}`);

    assert.equal(await first(client.subscribe(shop.price)), 'a price');
    assert.equal(await first(client.subscribe(shop.trades)), 'a trade');
    const orders = client.table(shop.orders);
    await orders.ready();
    assert.deepEqual([...orders], [['7', 'order of ada']]);
    assert.equal((await client.request(shop.quote, { params: { kg: 2 } })).json(), 200);
    await assert.rejects(client.plain.request(4, { params: { kg: 0 } }), { code: 'PARAMS_INVALID' });
    const inbox = client.subscribe(shop.inbox);
    const notified = first(inbox);
    await inbox.accepted();
    assert.equal((await client.command(shop.place)).json(), 'job 1');
    worker.consume(shop.ship, {}, (job) => provider.push(shop.inbox, 'shipped', { user: job.json() }));
    assert.equal(await notified, 'shipped');
  });
}
