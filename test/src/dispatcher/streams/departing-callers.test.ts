import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { CODE, observe, standalone, topologies } from '../../support/topologies.js';

/** Returns the text of the result, or the code of the error. */
const call = (client: Client, timeoutMs: number): Promise<string> =>
  client.request(CODE, { timeoutMs }).then(
    (message) => message.text(),
    ({ code }) => code,
  );
const never = new Promise(() => {});

for (const [where, start] of topologies) {
  for (const [who, isShared] of [
    ['one client', true],
    ['several clients', false],
  ] as const) {
    test(`later callers of ${who} do not join a call that hangs ${where}`, async () => {
      const { provide, client, advance } = await start({});
      let calls = 0;
      const runs = await provide(() => (++calls === 1 ? never : 'new'));
      const shared = client();
      const caller = () => (isShared ? shared : client());
      const early = [call(shared, 2000), call(shared, 60_000)];
      await advance(2500);
      const late = call(caller(), 2000);
      await advance(1000);
      runs[0]!.respond('old', { final: true });
      await advance(2000);
      assert.deepEqual(await Promise.all([...early, late]), ['TIMEOUT', 'old', 'new']);
      assert.equal(runs.length, 2);
    });
  }

  test(`a caller that times out while a stream is starting does not split it ${where}`, async () => {
    const { provide, client, advance } = await start({});
    const runs = await provide(() => never);
    observe(client().subscribe(CODE));
    await advance(500);
    const result = call(client(), 2000);
    await advance(3000);
    observe(client().subscribe(CODE));
    await advance(500);
    assert.deepEqual([await result, runs.length], ['TIMEOUT', 1]);
  });

  test(`subscribers that have joined a call end up on one stream ${where}`, async () => {
    const { provide, client, nearClient, advance } = await start({});
    const runs = await provide(() => never);
    void call(client(), 4000);
    await advance(500);
    observe(client().subscribe(CODE));
    void call(nearClient(), 1500);
    await advance(2000);
    observe(nearClient().subscribe(CODE));
    await advance(5000);
    assert.equal(runs.filter(({ over }) => !over).length, 1);
  });

  test(`the answer of a slow cached call serves the callers after one that has timed out ${where}`, async () => {
    const { provide, client, advance } = await start({ cache: '1m', deadline: '1m' });
    const runs = await provide(() => never);
    const results = [call(client(), 1000), call(client(), 60_000)];
    await advance(1500);
    results.push(call(client(), 5000));
    await advance(500);
    runs[0]!.respond('slow', { final: true });
    await advance(6000);
    assert.deepEqual([await Promise.all(results), runs.length], [['TIMEOUT', 'slow', 'slow'], 1]);
  });

  test(`a caller that times out on an endless stream does not split it ${where}`, async () => {
    const { provide, client, advance } = await start({});
    const runs = await provide((run) => void run.respond('tick'));
    observe(client().subscribe(CODE));
    await advance(500);
    const result = call(client(), 2000);
    await advance(3000);
    observe(client().subscribe(CODE));
    await advance(500);
    assert.deepEqual([await result, runs.length], ['TIMEOUT', 1]);
  });
}

test('a caller that aborts leaves its run to the other callers', async () => {
  const { provide, client, advance } = await standalone({});
  const controller = new AbortController();
  const aborted = assert.rejects(client().request(CODE, { signal: controller.signal }), { code: 'ABORTED' });
  const result = call(client(), 10_000);
  await advance(100);
  const runs = await provide(() => never);
  controller.abort();
  await advance(100);
  runs[0]!.respond('shared', { final: true });
  await advance(100);
  await aborted;
  assert.deepEqual([await result, runs.length], ['shared', 1]);
});

test('a generator that hangs after its caller has left does not block later calls', async () => {
  const { provide, client, advance } = await standalone({});
  async function* hang() {
    yield await never;
  }
  let calls = 0;
  await provide(() => (++calls === 1 ? hang() : 'new'));
  const controller = new AbortController();
  const aborted = assert.rejects(client().request(CODE, { signal: controller.signal }), { code: 'ABORTED' });
  await advance(300);
  controller.abort();
  const results: Promise<string>[] = [];
  for (let count = 0; count < 2; count++) {
    await advance(100);
    results.push(call(client(), 6000));
    await advance(7000);
  }
  await aborted;
  assert.deepEqual(await Promise.all(results), ['new', 'new']);
});

for (const service of [{}, { cache: '1m', deadline: '1h' }]) {
  test(`a call fails if a role filter hides its final response, with ${JSON.stringify(service)}`, async () => {
    const roles = { guest: { subscribe: 'all', provide: 'all', filter: '!has(attrs.secret)' } };
    const { provide, client, advance } = await standalone(service, { access: { roles, anonymous: 'guest' } });
    await provide((run) => {
      run.respond('progress');
      run.respond('result', { attrs: { secret: true }, final: true });
    });
    for (let count = 0; count < 2; count++) {
      const result = call(client(), 1000);
      await advance(300);
      assert.equal(await result, 'FORBIDDEN');
    }
  });
}
