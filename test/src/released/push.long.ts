// Pushed services with dispatchers of earlier releases.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog as log } from '@trunkline/proto';
import { connect, push } from '@trunkline/publisher';
import { temporaryFolder } from '../support/cli-daemon.js';
import { EventReader } from '../support/event-reader.js';
import { NatsServer } from '../support/nats-server.js';
import { eventFor, postLines } from '../support/posts.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { buildRelease, current, type Version } from './versions.js';

async function start(t: TestContext, nats: NatsServer, { Daemon }: Version, node: string, service: object) {
  const file = join(temporaryFolder(t), 'trunkline.json');
  const cluster = { name: 'test', node, nats: [nats.url] };
  const services = [{ code: 1, ...service }];
  writeFileSync(
    file,
    JSON.stringify({ listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', drain: '50ms', cluster, services }),
  );
  const daemon = await Daemon.start({ file, log: { ...log, level: 'silent' } });
  const { addresses, httpAddress } = daemon.dispatcher;
  return {
    address: addresses[0]!,
    url: `${httpAddress}/services/1`,
    [Symbol.asyncDispose]: async () => void (await daemon.stop()),
  };
}

test(
  'beside a node of 1.1.0, an event is delivered or refused',
  requires('git', 'git-history', 'nats-server'),
  async (t) => {
    const released = await buildRelease('1.1.0');
    await using nats = await NatsServer.start();
    await using newer = await start(t, nats, current, 'new', { push: true });
    await using older = await start(t, nats, released, 'old', {});
    const events = Array.from({ length: 50 }, (_, user) => eventFor(`${user}`, `for ${user}`));

    const page = await (await EventReader.open(t, `${older.url}/stream?params.user=7`)).received('event: snapshot');
    assert.equal((await postLines(`${newer.url}/publish`, events)).accepted, 50);
    await page.received('data: for 7');
    assert.equal((await postLines(`${older.url}/publish`, events)).status, 404);

    await using provider = await released.publish(older.address, { log });
    provider.provide(1, () => {});
    await until(
      async () => (await postLines(`${newer.url}/publish`, events)).status !== 200,
      'the old node owns streams',
    );
    const { status, error, sequences } = await postLines(`${newer.url}/publish`, events);
    assert.match(`${status} ${error?.message}`, /^503 node old, .* upgrade it/);
    assert.ok(sequences!.includes(null));
  },
);

test(
  'a node of 1.4.0 takes the pushes that another forwards, and push() names the remedy at its own address',
  requires('git', 'git-history', 'nats-server'),
  async (t) => {
    const released = await buildRelease('1.4.0');
    await using nats = await NatsServer.start();
    await using older = await start(t, nats, released, 'old', { push: true });
    await using direct = await connect(older.address, { log });
    const { session } = direct.connection!;
    await assert.rejects(push(direct, 1, 'lost'), { code: 'OPTION_INVALID', message: /upgrade it, or post/ });

    await using newer = await start(t, nats, current, 'new', { push: true });
    await using provider = await connect([older.address, newer.address], { log, everywhere: true });
    await until(() => push(provider, 1, 'first').then(Boolean, () => false), 'the newer node is connected');
    const users = Array.from({ length: 50 }, (_, user) => ({ params: { user: `${user}` }, declared: 'push' }));
    await Promise.all(users.map((options) => push(provider, 1, `for ${options.params.user}`, options)));
    await (await EventReader.open(t, `${older.url}/stream?params.user=7`)).received('data: for 7');
    assert.equal(direct.connection!.session, session);
  },
);
