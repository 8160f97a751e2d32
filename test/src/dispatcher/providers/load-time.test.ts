// The service option `maxLoadTime`, and the warning that names it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Handler, Provider } from '@trunkline/publisher/core';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';

const OPTIONS = { failoverAfter: '2s', maxLoadTime: '1m' };
const loads: Handler = (run) => void run.stale('loading');
const works: Handler = (run) => void run.respond('value');
const flaps: Handler = (run) => {
  run.respond('value');
  run.stale('down');
};

for (const [where, start] of topologies) {
  for (const keep of ['none', 'last', { ring: 5 }]) {
    test(`a load has maxLoadTime, and a later outage failoverAfter, with keep ${JSON.stringify(keep)} ${where}`, async () => {
      const { provide, client, advance } = await start({ ...OPTIONS, keep }, { keep });
      const [primary, standby, third] = [await provide(loads), await provide(loads), await provide(works)];
      client().subscribe(CODE, {}, () => {});
      await advance(59_000);
      assert.deepEqual([primary.length, standby.length], [1, 0]);
      await advance(30_000);
      assert.deepEqual([standby.length, third.length], [1, 0]);
      standby[0]!.respond('value');
      standby[0]!.stale('down');
      await advance(3000);
      assert.equal(third.length, 1);
    });
  }
}

test('a quiet stream whose load time is over moves after failoverAfter', async () => {
  const { provide, client, advance } = await standalone(OPTIONS);
  const [primary, standby] = [await provide(), await provide()];
  client().subscribe(CODE, {}, () => {});
  await advance(60_000);
  primary[0]!.stale('down');
  await advance(2500);
  assert.equal(standby.length, 1);
});

test('a table has the time until its last row', async () => {
  const { provide, client, advance } = await standalone({ ...OPTIONS, keep: 'lastPerKey' });
  const [primary, standby] = [await provide(() => new Promise(() => {})), await provide(works)];
  client().table(CODE);
  await advance(100);
  primary[0]!.respond(1, { key: 'a' });
  primary[0]!.stale('loading the second page');
  await advance(30_000);
  assert.equal(standby.length, 0);
  primary[0]!.respond(2, { key: 'b' });
  primary[0]!.loaded();
  primary[0]!.stale('down');
  await advance(2500);
  assert.equal(standby.length, 1);
});

test('a table that has failed over may take that long to answer', async () => {
  const { system, provide, client, advance } = await standalone({ ...OPTIONS, keep: 'lastPerKey' });
  const primary = await provide((run) => {
    run.respond(1, { key: 'a' });
    run.loaded();
  });
  const standby = new Provider();
  standby.provideTable(CODE, () => new Promise(() => {}));
  standby.attach(system.dial(CENTRE));
  client().table(CODE);
  await advance(1000);
  primary[0]!.stale('down');
  await advance(60_000);
  assert.equal(primary.length, 1);
  await advance(5000);
  assert.equal(primary.length, 2);
});

for (const [what, handlers, count] of [
  ['repeated moves without a delivery warn once a minute', [loads, loads], 2],
  ['one move to a provider that delivers does not warn', [loads, works], 0],
  ['moves after deliveries do not warn', [flaps, flaps], 0],
] as const) {
  test(what, async () => {
    const { system, provide, client, advance } = await standalone({ failoverAfter: '2s', keep: 'last' });
    for (const handler of handlers) await provide(handler);
    for (const id of [1, 2, 3]) client().subscribe(CODE, { params: { id } }, () => {});
    await advance(100_000);
    assert.equal(system.warnings.filter((line) => line.includes('"maxLoadTime"')).length, count);
  });
}
