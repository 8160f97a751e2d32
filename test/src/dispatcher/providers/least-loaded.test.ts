// The built-in send handler `leastLoaded`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { type Client, command } from '@trunkline/subscriber/core';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '1m', concurrency: 2, sendHandler: 'leastLoaded' };
const holds = () => new Promise<void>(() => {});
const idsOf = (runs: Subscription[]) => runs.map(({ params }) => (params as { id: number }).id);
const answer = (run: Subscription | undefined) => run!.respond('done', { final: true });

function call(client: Client, count: number, timeoutMs = 50_000): Promise<boolean>[] {
  return Array.from({ length: count }, (_, id) =>
    client.request(CODE, { params: { id }, timeoutMs }).then(Boolean, () => false),
  );
}

for (const [where, start] of topologies) {
  test(`waiting calls go to the provider that has room, in order, ${where}`, async () => {
    const { provide, client, advance } = await start(CALLS);
    const [hung, healthy] = [await provide(holds), await provide(holds)];
    call(client(), 10);
    await advance(500);
    assert.deepEqual(idsOf([...hung, ...healthy]), [0, 2, 1, 3]);
    for (let index = 0; index < 8; index++) {
      answer(healthy[index]);
      await advance(100);
    }
    assert.deepEqual(idsOf([...hung, ...healthy]), [0, 2, 1, 3, 4, 5, 6, 7, 8, 9]);
  });

  test(`a provider that connects later takes waiting calls, ${where}`, async () => {
    const { provide, client, advance } = await start(CALLS);
    await provide(holds);
    call(client(), 10);
    await advance(500);
    assert.deepEqual(idsOf(await provide(holds)), [2, 3]);
  });
}

test('the streams of other services do not count as load', async () => {
  const { system, provide, client, advance } = await standalone(CALLS);
  await system.reload(CENTRE, [{ code: CODE, ...CALLS }, { code: 8 }]);
  const busy: Subscription[] = [];
  const provider = new Provider();
  provider.provide(CODE, (run) => void busy.push(run));
  provider.provide(8, () => {});
  provider.attach(system.dial(CENTRE));
  const idle = await provide(holds);
  for (let id = 0; id < 20; id++) client().subscribe(8, { params: { id } }, () => {});
  await advance(500);
  call(client(), 2);
  await advance(500);
  assert.deepEqual([busy.length, idle.length], [1, 1]);
});

test('without concurrency, a full request window sends calls to the other provider', async () => {
  const { provide, client, advance } = await standalone({ sendHandler: 'leastLoaded', requestWindow: 3 });
  const hung = await provide(holds);
  const calls = call(client(), 50, 3500);
  await advance(100);
  await provide(() => 'done');
  await advance(1000);
  assert.deepEqual([hung.length, (await Promise.all(calls)).filter(Boolean).length], [3, 47]);
});

test('a waiting command moves, and starts once', async () => {
  const { provide, client, advance } = await standalone({ ...CALLS, serves: 'commands', concurrency: 1 });
  const [hung, healthy] = [await provide(holds), await provide(holds)];
  const caller = client();
  for (let id = 0; id < 4; id++) command(caller, CODE, { params: { id } }).catch(() => {});
  for (let index = 0; index < 3; index++) {
    await advance(100);
    answer(healthy[index]);
  }
  await advance(10_000);
  assert.deepEqual([idsOf(hung), idsOf(healthy)], [[0], [1, 2, 3]]);
});

test('a call that has failed at a provider keeps waiting at the other', async () => {
  const { provide, client, advance } = await standalone({ ...CALLS, concurrency: 1, retry: true });
  const healthy = await provide(holds);
  const failing = await provide((run) => void run.refuse('REFUSED', 'down', true));
  const calls = call(client(), 2);
  await advance(10_000);
  answer(healthy[0]);
  await advance(100);
  answer(healthy[1]);
  await advance(100);
  assert.deepEqual([await Promise.all(calls), failing.length], [[true, true], 1]);
});

test('a reload to leastLoaded moves the calls that already wait, and one away from it stops that', async () => {
  const { system, provide, client, advance } = await standalone({ ...CALLS, sendHandler: 'failover' });
  await provide(holds);
  const standby = await provide(holds);
  call(client(), 10);
  await advance(500);
  await system.reload(CENTRE, [{ code: CODE, ...CALLS }]);
  await system.reload(CENTRE, [{ code: CODE, ...CALLS, sendHandler: 'failover' }]);
  answer(standby[0]);
  await advance(500);
  assert.deepEqual(idsOf(standby), [2, 3]);
});

test('three times the capacity still gets most of it answered', async () => {
  const { system, provide, client, advance } = await standalone({ ...CALLS, concurrency: 4 });
  const running: { run: Subscription; endsAt: number }[] = [];
  let step = 0;
  const work = (run: Subscription) => {
    running.push({ run, endsAt: step + 40 });
    return holds();
  };
  for (let count = 0; count < 3; count++) await provide(work);
  const caller = client();
  let answered = 0;
  // The capacity is 30 calls a second, and a step takes 10 ms.
  for (; step < 4000; step++) {
    const count = () => step >= 2000 && answered++;
    caller.request(CODE, { params: { id: step }, timeoutMs: 2000 }).then(count, () => {});
    while (running.length > 0 && running[0]!.endsAt <= step) answer(running.shift()!.run);
    await advance(10);
  }
  assert.ok(answered >= 0.8 * 600, `${answered} of 600`);
  assert.ok(system.warnings.some((line) => line.includes('request queue')));
});

test('a module with the same name wins, and its calls stay where they wait', async () => {
  const { system, provide, client, advance } = await standalone({});
  const modules = { sendHandlers: { leastLoaded: { path: import.meta.filename } } };
  const send = new Map([['leastLoaded', { choose: <View>(_: unknown, up: readonly View[]) => up.slice(-1) }]]);
  const configuration = configure([{ code: CODE, ...CALLS }], { listen: [CENTRE], modules });
  system.dispatchers.get(CENTRE)!.reload(configuration, { ...noHandlers, send });
  const [first, last] = [await provide(holds), await provide(holds)];
  call(client(), 5);
  await advance(500);
  assert.deepEqual([first.length, last.length], [0, 2]);
});
