// Execution keys and trace contexts, with the dispatchers and providers of earlier releases.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog as log } from '@trunkline/proto';
import { temporaryFolder } from '../support/cli-daemon.js';
import { relayTo } from '../support/memory-relays.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { traceOf } from '../support/traces.js';
import { buildRelease, current, type Version } from './versions.js';

const history = requires('git', 'git-history');
const withoutTraces = history.skip ? current : await buildRelease('1.3.0');
const withoutKeys = history.skip ? current : await buildRelease('1.1.0');

async function start(t: TestContext, { Daemon }: Version, service: object = {}, more: object = {}) {
  const file = join(temporaryFolder(t), 'trunkline.json');
  const services = [{ code: 1, ...service }];
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:*'], drain: '50ms', services, ...more }));
  const warnings: string[] = [];
  const warn = (_: object, message: string) => void warnings.push(message);
  const daemon = await Daemon.start({ file, log: { ...log, warn, level: 'warn' } });
  const address = daemon.dispatcher.addresses[0]!;
  return { address, warnings, [Symbol.asyncDispose]: async () => void (await daemon.stop()) };
}

/** Checks that two traced calls with different keys get their own runs, without a trace. */
async function callTwice(providerAddress: string, clientAddress: string, { publish } = current): Promise<void> {
  await using provider = await publish(providerAddress, { log });
  let runs = 0;
  provider.provide(1, ({ params, trace }) => `${++runs} ${params} ${trace}`);
  await using client = await current.subscribe(clientAddress, { log });
  const ask = async (execution: string) =>
    (await client.request(1, { params: 'é', execution, trace: traceOf(1) })).text();
  assert.deepEqual((await Promise.all(['a', 'b'].map(ask))).sort(), ['1 é undefined', '2 é undefined']);
}

for (const [role, near, far] of [
  ['downstream', current, withoutTraces],
  ['upstream', withoutTraces, current],
] as const) {
  test(`a dispatcher of 1.3.0 ${role} applies the key and drops the trace`, history, async (t) => {
    await using centre = await start(t, near);
    await using edge = await start(t, far, { providers: [relayTo(centre.address)] });
    await callTwice(centre.address, edge.address);
    assert.doesNotMatch(edge.warnings.join(), /execution keys/);
  });

  test(
    `a node of 1.3.0 ${role} applies the key and drops the trace`,
    requires('git', 'git-history', 'nats-server'),
    async (t) => {
      await using nats = await NatsServer.start();
      const cluster = (node: string) => ({ cluster: { name: 'test', node, nats: [nats.url] } });
      await using owner = await start(t, near, {}, cluster('a'));
      await using other = await start(t, far, {}, cluster('b'));
      await callTwice(owner.address, other.address);
      assert.doesNotMatch(other.warnings.join(), /execution keys/);
    },
  );
}

test('a provider of 1.3.0 ignores the trace', history, async (t) => {
  await using dispatcher = await start(t, current);
  await callTwice(dispatcher.address, dispatcher.address, withoutTraces);
});

test('a client refuses to send a key to a dispatcher of 1.1.0, and a relay warns', history, async (t) => {
  await using centre = await start(t, withoutKeys);
  await using edge = await start(t, current, { providers: [relayTo(centre.address)] });
  await using provider = await current.publish(centre.address, { log });
  provider.provide(1, () => 'answer');
  await using direct = await current.subscribe(centre.address, { log });
  await assert.rejects(direct.request(1, { execution: 'a' }), { code: 'OPTION_INVALID', message: /too old/ });
  assert.equal((await direct.request(1, { execution: '' })).text(), 'answer');
  assert.equal((await direct.request(1, { trace: traceOf(1) })).text(), 'answer');
  await using relayed = await current.subscribe(edge.address, { log });
  for (const execution of ['a', 'b']) await relayed.request(1, { execution });
  assert.equal(edge.warnings.filter((text) => text.includes('ignores execution keys')).length, 1);
});
