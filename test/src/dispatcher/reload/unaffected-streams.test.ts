import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../../support/memory-dispatcher.js';
import { BACK, FRONT, MemorySystem, record } from '../../support/memory-system.js';

const services = [
  { code: 100, providers: [BACK], probeAfter: '10s', linger: '5s' },
  { code: 200, probeAfter: '10s', keep: 'last' },
  { code: '300-399', resendAfter: '4s' },
];

async function running() {
  const system = await MemorySystem.start(services);
  const [bound, dialled] = [await system.bind(BACK), system.provider()];
  bound.provide(100, () => {});
  dialled.provide({ from: 200, to: 299 }, (subscription) => void subscription.respond('item'));
  const clients = Array.from({ length: 100 }, () => system.client());
  const said = clients.flatMap((client) => [100, 200].map((code) => record(client.subscribe(code))));
  // Add one stream that stays pending, so that a resend timer is running.
  system.provider().provide(300, () => new Promise(() => {}));
  clients[0]!.subscribe(300);
  await system.advance(3000);
  system.wire.length = 0;
  return { system, said };
}

test('a reload without changes sends no messages and does not reset timers', async () => {
  const { system, said } = await running();
  const { runtime: world } = system.server;
  const deadline = world.timers.nextDeadline();
  const timers = world.timers.size;
  for (let round = 0; round < 3; round++) {
    const { diff, ...report } = system.server.reload(configure(services));
    assert.deepEqual([diff.unchanged, report], [true, { removed: [], ended: 0, moved: 0, effects: [] }]);
  }
  await system.settle();
  assert.deepEqual(system.wire, []);
  assert.deepEqual([world.timers.nextDeadline(), world.timers.size], [deadline, timers]);
  // Code 300 is resent after 4 to 4.8 s. Codes 100 and 200 are probed after 10 s.
  await system.advance(2000);
  assert.equal(system.sent(`from ${FRONT}`, 'REQUEST', 300), 1);
  for (let second = 5; second <= 9; second++) {
    system.server.reload(configure(services));
    assert.equal(system.wire.filter(({ type }) => type === 'PROBE').length, 0);
    if (second < 9) await system.advance(1000);
  }
  await system.advance(1500);
  assert.deepEqual(system.wire.flatMap(({ type, code }) => (type === 'PROBE' ? code : [])).sort(), [100, 200]);
  assert.deepEqual(
    said,
    Array(100)
      .fill([['live'], ['live', 'item']])
      .flat(),
  );
});

test('a changed provider address affects only the subscriptions of that service', async () => {
  const { system, said } = await running();
  const other = 'tcp://127.0.0.1:7501';
  const fresh = await system.bind(other);
  let started = 0;
  fresh.provide(100, () => void started++);
  const changed = services.map((service) => (service.code === 100 ? { ...service, providers: [other] } : service));
  const report = system.server.reload(configure(changed));
  await system.advance(100);
  assert.deepEqual([report.moved, report.ended, started], [1, 0, 1]);
  assert.deepEqual([...new Set(system.wire.filter(({ code }) => code !== 0).map(({ code }) => code))], [100]);
  assert.deepEqual(
    said,
    Array(100)
      .fill([
        ['live', 'stale', 'gap 0 history', 'live'],
        ['live', 'item'],
      ])
      .flat(),
  );
});

test('a changed option takes effect without interrupting existing streams', async () => {
  const { system, said } = await running();
  const changed = services.map((service) => ({ ...service, probeAfter: '1s', linger: '0s' }));
  system.server.reload(configure(changed));
  await system.settle();
  assert.deepEqual(system.wire, []);
  await system.advance(12_000);
  assert.ok(system.wire.filter(({ type, code }) => type === 'PROBE' && code === 100).length >= 3);
  assert.deepEqual(
    said,
    Array(100)
      .fill([['live'], ['live', 'item']])
      .flat(),
  );
});
