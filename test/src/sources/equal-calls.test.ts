// Equal calls of a source with `once` (docs/calls.md#sharing-runs).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../subscriber-sdk/dist/live-client.js';
import { LOADED, OverloadScenario } from './overload-scenario.js';

const params = { id: 'same' };

async function start(budget: string): Promise<OverloadScenario> {
  const source = { http: 'http://127.0.0.1', budget, burst: 1 };
  const scenario = new OverloadScenario({ capacity: 1, source, service: { path: '/{id}', once: true } });
  await scenario.run(5);
  return scenario;
}

const call = (client: Client) => void client.request(LOADED, { params }).catch(() => {});

test("a source's budget bounds the runs of equal calls", async () => {
  const scenario = await start('12/1m');
  const client = scenario.connect();
  for (let count = 0; count < 600; count++) scenario.world.later(100 * count, () => call(client));
  await scenario.run(60);
  const { length } = scenario.requested;
  assert.ok(length >= 6 && length <= 13, `${length} requests`);
});

test('equal calls that wait for the budget share the next request, unless they have keys', async () => {
  for (const [hasKeys, expected] of [
    [false, 20],
    [true, 2],
  ] as const) {
    const scenario = await start('6/1m');
    const client = scenario.connect();
    let answered = 0;
    for (let count = 0; count < 20; count++) {
      const options = { params, timeoutMs: 14_000, ...(hasKeys && { execution: `key ${count}` }) };
      scenario.world.later(700 * count, () =>
        client.request(LOADED, options).then(
          () => answered++,
          () => {},
        ),
      );
    }
    await scenario.run(30);
    assert.deepEqual([answered, scenario.requested.length], [expected, 3]);
  }
});

test("one slow request takes half of its source's concurrency", async () => {
  const scenario = await start('6000/1m');
  scenario.slowdown = 8;
  const client = scenario.connect();
  for (let count = 0; count < 5; count++) scenario.world.later(1100 * count, () => call(client));
  scenario.world.later(5000, () => void client.request(LOADED, { params: { id: 'other' } }).catch(() => {}));
  await scenario.run(6);
  assert.deepEqual(scenario.requested, ['same', 'same', 'other']);
});

test('a caller and a refetch get a request of their own beside that of a subscriber', async () => {
  for (const read of [call, (client: Client) => latestOf(client, LOADED, params, {}, true)]) {
    const scenario = await start('600/1m');
    scenario.slowdown = 10;
    scenario.connect().subscribe(LOADED, { params });
    await scenario.run(2);
    read(scenario.connect());
    await scenario.run(2);
    assert.deepEqual(scenario.requested, ['same', 'same']);
  }
});

test('after an invalidation, a key does not rejoin the earlier run', async () => {
  for (const scope of [{}, { params }]) {
    const scenario = await start('600/1m');
    scenario.slowdown = 10;
    const client = scenario.connect();
    const counts = [];
    for (const invalidates of [false, false, true]) {
      if (invalidates) void client.request(0, { params: { do: 'invalidate', code: LOADED, ...scope } });
      await scenario.run(1);
      void client.request(LOADED, { params, execution: 'key' });
      await scenario.run(1);
      counts.push(scenario.requested.length);
    }
    assert.deepEqual(counts, [1, 1, 2]);
  }
});

for (const retry of [true, false]) {
  test(`a reload that adds or removes cache leaves a request with retry: ${retry} running`, async () => {
    const scenario = await start('600/1m');
    scenario.reload({ retry });
    await scenario.run(1);
    scenario.slowdown = 5;
    const answer = scenario.ask('paid', 20_000);
    for (const options of [{ retry, cache: '1ms' }, { retry }]) {
      await scenario.run(1);
      scenario.reload(options);
    }
    await scenario.run(20);
    assert.deepEqual([await answer, scenario.requested], [true, ['paid']]);
  });
}
