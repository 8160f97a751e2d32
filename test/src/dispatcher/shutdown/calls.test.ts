import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider, type Subscription as Run } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';

const addresses = ['tcp://127.0.0.1:7400', 'tcp://127.0.0.1:7401'] as const;

/** A provider at the first dispatcher, which accepts requests at once, and a relay. */
async function start() {
  const world = new MemoryRelays();
  const dispatchers = [
    await world.start(addresses[0], [{ code: 1, keep: 'none' }], { drain: '20s' }),
    await world.start(addresses[1], [{ code: 1, keep: 'none', providers: [relayTo(addresses[0])] }], { drain: '20s' }),
  ];
  const dial = (tier: number) => {
    const context = world.runtime.context({});
    return new Connection({ context, transport: world.network, addresses: [addresses[tier]!], log: silentLog });
  };
  const runs: Run[] = [];
  const provider = new Provider();
  provider.provide(1, (run) => {
    runs.push(run);
    return () => {};
  });
  provider.attach(dial(0));
  await world.advance(100);
  const stop = (tier: number) => {
    const state = { stopped: false };
    void dispatchers[tier]!.stop().then(() => (state.stopped = true));
    return state;
  };
  return { world, runs, stop, client: (tier: number) => new Client(dial(tier)) };
}

for (const [where, caller, stopping] of [
  ['a dispatcher', 0, 0],
  ['the dispatcher behind a relay', 1, 0],
  ['a relay', 1, 1],
] as const) {
  test(`the shutdown of ${where} waits for calls, with and without progress`, async () => {
    const { world, runs, stop, client } = await start();
    const calling = client(caller);
    const answers = ['quiet', 'progress'].map((params) => calling.request(1, { params }));
    await world.advance(100);
    runs[1]!.respond('half');
    await world.advance(100);
    const state = stop(stopping);
    for (const [index, run] of runs.entries()) {
      await world.advance(4000);
      assert.equal(state.stopped, false);
      run.respond(`done ${index}`, { final: true });
    }
    await world.advance(1500);
    assert.equal(state.stopped, true);
    assert.deepEqual(
      (await Promise.all(answers)).map((answer) => answer.text()),
      ['done 0', 'done 1'],
    );
  });

  test(`the shutdown of ${where} does not wait for subscriptions or abandoned calls`, async () => {
    const { world, runs, stop, client } = await start();
    const reader = client(caller);
    for (const params of ['quiet', 'endless']) reader.subscribe(1, { params, start: 'live' }, () => {});
    const abandoned = reader.request(1, { params: 'abandoned', timeoutMs: 500 }).catch(({ code }) => code);
    await world.advance(1000);
    runs[1]!.respond('tick');
    await world.advance(100);
    const state = stop(stopping);
    await world.advance(1500);
    assert.deepEqual([state.stopped, await abandoned], [true, 'TIMEOUT']);
  });
}

test('a call that never completes delays a shutdown only until the drain timeout', async () => {
  const { world, stop, client } = await start();
  void client(0)
    .request(1)
    .catch(() => {});
  await world.advance(100);
  const state = stop(0);
  await world.advance(15_000);
  assert.equal(state.stopped, false);
  await world.advance(5100);
  assert.equal(state.stopped, true);
});
