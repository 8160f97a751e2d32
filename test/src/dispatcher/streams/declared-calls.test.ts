// The service options `"serves": "calls"` and `concurrency` (docs/calls.md).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import type { Client } from '@trunkline/subscriber/core';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '30s' };
const silent = () => new Promise<void>(() => {});
const handlers = {
  'has not replied': silent,
  'has accepted': () => {},
  'has reported progress': (run: Subscription) => void run.respond('progress'),
};

const call = (client: Client, id = 0, timeoutMs = 2000, code = CODE, execution?: string): Promise<string> =>
  client.request(code, { params: { id }, timeoutMs, execution }).then(
    (message) => message.text(),
    (error) => error.code,
  );
const answer = (run: Subscription | undefined, body = 'done') => run!.respond(body, { final: true });
const running = (runs: Subscription[]) => runs.filter(({ signal }) => !signal.aborted).length;
const matching = (lines: string[], pattern: RegExp) => lines.filter((line) => pattern.test(line)).length;

for (const [where, start] of topologies) {
  for (const [state, handler] of Object.entries(handlers)) {
    test(`retries with one key join a run that ${state}, ${where}`, async () => {
      const { provide, client, advance } = await start(CALLS);
      const [runs, caller] = [await provide(handler), client()];
      for (const pause of [3000, 1000, 1500, 1500, 5000]) {
        void call(caller, 0, 2000, CODE, 'key');
        await advance(pause);
      }
      const last = call(caller, 0, 2000, CODE, 'key');
      await advance(500);
      answer(runs[0]);
      await advance(2000);
      assert.deepEqual([await last, runs.length], ['done', 1]);
    });

    test(`a run that ${state} holds its place without callers until its deadline, ${where}`, async () => {
      const { provide, client, advance } = await start({ ...CALLS, concurrency: 1, retry: true, linger: '5m' });
      const [runs, caller] = [await provide(handler), client()];
      for (const id of [0, 1]) void call(caller, id);
      const patient = call(caller, 2, 60_000);
      await advance(29_000);
      assert.deepEqual([runs.length, running(runs)], [1, 1]);
      await advance(2000);
      answer(runs[1]);
      await advance(30_000);
      assert.deepEqual([await patient, runs.length, running(runs)], ['done', 2, 0]);
    });
  }

  test(`an answer that arrives between two retries is cached, ${where}`, async () => {
    const { provide, client, advance } = await start({ ...CALLS, cache: '1m' });
    const [runs, caller] = [await provide(silent), client()];
    void call(caller);
    await advance(12_000);
    answer(runs[0]);
    await advance(1000);
    const retry = call(caller);
    await advance(3000);
    assert.deepEqual([await retry, runs.length], ['done', 1]);
  });

  test(`a high concurrency lets more than 64 slow calls run, ${where}`, async () => {
    const { provide, client, advance } = await start({ ...CALLS, concurrency: 300, requestWindow: 5 });
    const [runs, caller] = [await provide(silent), client()];
    for (let id = 0; id < 400; id++) void call(caller, id, 25_000);
    await advance(500);
    assert.equal(runs.length, 300);
    await advance(20_000);
    assert.equal(runs.length, 300);
  });
}

test('a service with concurrency and the other services of its provider do not wait for each other', async () => {
  for (const order of [
    [CODE, 8],
    [8, CODE],
  ]) {
    const { system, client, advance } = await standalone({});
    await system.reload(CENTRE, [{ code: CODE, ...CALLS, concurrency: 200 }, { code: 8 }]);
    const [provider, caller] = [new Provider(), client()];
    provider.attach(system.dial(CENTRE));
    for (const code of order) provider.provide(code, silent);
    await advance(100);
    for (const code of order) for (let id = 0; id < 300; id++) void call(caller, id, 2000, code);
    await advance(100);
    assert.deepEqual([provider.subscriptionsOf(CODE), provider.subscriptionsOf(8)], [200, 64]);
  }
});

test('a reload applies concurrency to the running and queued calls', async () => {
  const { system, provide, client, advance } = await standalone({});
  const [runs, caller] = [await provide(silent), client()];
  for (let id = 0; id < 300; id++) void call(caller, id, 20_000);
  await advance(10);
  for (const [concurrency, ended, expected] of [
    [10, 60, 10],
    [100, 0, 100],
    [undefined, 50, 64],
  ]) {
    await system.reload(CENTRE, [{ code: CODE, ...CALLS, concurrency }]);
    await advance(300);
    for (const run of runs.splice(0, ended)) answer(run);
    await advance(10);
    assert.equal(running(runs), expected);
  }
});

test('a run without callers survives a reload, unless that removes the declaration', async () => {
  const { system, provide, client, advance } = await standalone(CALLS);
  const runs = await provide();
  void call(client());
  await advance(3000);
  await system.reload(CENTRE, [{ code: CODE, ...CALLS, name: 'renamed' }]);
  assert.equal(running(runs), 1);
  await system.reload(CENTRE, [{ code: CODE }]);
  assert.equal(running(runs), 0);
});

test('only the runs that have callers are repeated when their provider closes', async () => {
  const { system, provide, client, advance } = await standalone({ ...CALLS, linger: '5m' });
  const first = new Provider();
  first.attach(system.dial(CENTRE));
  first.provide(CODE, () => {});
  await advance(100);
  const runs = await provide();
  void call(client(), 0);
  void call(client(), 1, 20_000);
  await advance(3000);
  void first.close();
  await advance(6000);
  assert.deepEqual(
    runs.map(({ params }) => params),
    [{ id: 1 }],
  );
  assert.equal(system.dispatchers.get(CENTRE)!.registry.streamCount, 1);
});

test('a run stays with an unresponsive provider, while new calls go to the next', async () => {
  const { system, provide, client, advance } = await standalone(CALLS);
  const first = await system.provider(CENTRE, CODE);
  const runs = await provide(() => 'standby');
  const held = call(client(), 0, 60_000);
  await advance(100);
  first.link.pause();
  await advance(20_000);
  const next = call(client(), 1);
  await advance(15_000);
  assert.deepEqual([await held, await next, runs.length], ['TIMEOUT', 'standby', 1]);
});

test('after an invalidation, a caller does not join the earlier run, which still finishes', async () => {
  const { provide, client, advance } = await standalone({ ...CALLS, cache: '1m' });
  const [runs, caller] = [await provide(silent), client()];
  void call(caller);
  await advance(3000);
  void caller.request(0, { params: { do: 'invalidate', code: CODE } });
  await advance(100);
  const fresh = call(caller);
  await advance(100);
  assert.equal(running(runs), 2);
  answer(runs[0], 'old');
  await advance(100);
  answer(runs[1], 'new');
  await advance(100);
  assert.equal(await fresh, 'new');
});

for (const concurrency of [undefined, 5]) {
  test(`a run without callers ${concurrency ? 'that counts toward concurrency stays' : 'yields'} at maxStreams`, async () => {
    const { system, provide, client, advance } = await standalone({ ...CALLS, concurrency, limits: { maxStreams: 1 } });
    const [runs, caller] = [await provide(silent), client()];
    void call(caller);
    await advance(3000);
    const next = call(caller, 1);
    await advance(3000);
    assert.deepEqual(
      [await next, runs[0]!.signal.aborted, matching(system.warnings, /without callers was cancelled/)],
      concurrency ? ['LIMIT_EXCEEDED', false, 0] : ['TIMEOUT', true, 1],
    );
  });
}

test('a shutdown waits for an accepted run without callers', async () => {
  const { system, provide, client, advance } = await standalone(CALLS);
  const runs = await provide();
  void call(client());
  await advance(3000);
  const stopped = system.dispatchers.get(CENTRE)!.stop();
  await advance(2000);
  assert.equal(running(runs), 1);
  answer(runs[0]);
  await advance(1000);
  await stopped;
});

for (const [state, handler] of Object.entries(handlers)) {
  const expected = Number(state === 'has accepted');
  test(`timeouts at a handler that ${state} log ${expected ? 'one' : 'no'} hint at provideCall`, async () => {
    for (const options of [{}, { ...CALLS, deadline: '1s' }]) {
      const { system, provide, client, advance } = await standalone(options);
      await provide(handler);
      for (const id of [0, 1]) void call(client(), id);
      await advance(3000);
      assert.equal(matching(system.warnings, /may have returned nothing.*provideCall/), expected);
    }
  });
}
