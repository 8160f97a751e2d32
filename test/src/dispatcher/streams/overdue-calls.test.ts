// A missed deadline is final for the subscribers of a call (PROTOCOL.md §42).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/live-client.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '5s' };
const hangs = () => new Promise<void>(() => {});
const HANDLERS = {
  'before its first response': hangs,
  'after a progress message': (run: Subscription) => void run.respond(0),
};

/** Opens the reader behind `useValue`. */
function value(client: Client) {
  const table = latestOf(client, CODE, undefined, {});
  table.on('error', () => {});
  return table;
}

for (const [where, start] of topologies) {
  for (const options of [CALLS, { cache: '1m', deadline: '5s' }]) {
    for (const [when, handler] of Object.entries(HANDLERS)) {
      test(`a call with ${JSON.stringify(options)} that hangs ${when} runs once for subscribers, ${where}`, async () => {
        const { provide, client, advance } = await start(options);
        const runs = await provide(handler);
        const [latest, lines] = [value(client()), observe(client().subscribe(CODE))];
        await advance(30_000);
        assert.deepEqual([runs.length, latest.status, latest.error?.code], [1, 'ended', 'TIMEOUT']);
        assert.equal(lines.at(-1), 'end TIMEOUT');
      });
    }

    test(`the callers of ${JSON.stringify(options)} get a retryable error beside a subscriber, ${where}`, async () => {
      const { provide, client, advance } = await start(options);
      await provide(hangs);
      const failure = client()
        .request(CODE)
        .then(String, ({ code, retryable }: TrunklineError) => `${code} ${retryable}`);
      await advance(100);
      const latest = value(client());
      await advance(10_000);
      assert.deepEqual([await failure, latest.error?.code], ['TIMEOUT true', 'TIMEOUT']);
    });
  }

  test(`retry repeats the call for a subscriber, ${where}`, async () => {
    const { provide, client, advance } = await start({ ...CALLS, retry: true });
    const runs: Subscription[] = await provide(() => (runs.length < 3 ? hangs() : { done: true }));
    const latest = value(client());
    await advance(30_000);
    assert.deepEqual([runs.length, latest.status, latest.error], [3, 'ended', undefined]);
  });

  test(`the reader of a value subscribes again after a missed deadline, ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'last', deadline: '5s' });
    const runs: Subscription[] = await provide((run) => (runs.length < 2 ? hangs() : void run.respond(1)));
    const latest = value(client());
    await advance(30_000);
    assert.deepEqual([runs.length, latest.status], [2, 'live']);
  });

  test(`a call that has failed over is not repeated after its deadline, ${where}`, async () => {
    const { provide, client, advance } = await start({ ...CALLS, failoverAfter: '1s' });
    const runs = [await provide((run) => void run.stale('no database')), await provide(hangs)];
    const latest = value(client());
    await advance(30_000);
    assert.deepEqual([runs.map(({ length }) => length), latest.error?.code], [[1, 1], 'TIMEOUT']);
  });
}

test('provideCall makes the deadline of an undeclared service final, behind two edges', async () => {
  const { system, advance } = await standalone({ deadline: '5s' });
  const second = 'tcp://127.0.0.1:7420';
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  await system.start(second, [{ code: CODE, providers: [relayTo(EDGE)] }]);
  const provider = new Provider();
  provider.attach(dial(system, CENTRE));
  let runs = 0;
  provider.provideCall(CODE, () => {
    runs++;
    return hangs();
  });
  await advance(1000);
  const latest = value(new Client(dial(system, second)));
  await advance(30_000);
  assert.deepEqual([runs, latest.error?.code], [1, 'TIMEOUT']);
});

test('an edge whose stream is stale does not repeat a call that is refused at its deadline', async () => {
  const { system, provide, advance } = await standalone(CALLS);
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  const first = await provide((run) => void run.respond(0));
  const latest = value(new Client(dial(system, EDGE)));
  await advance(1000);
  assert.equal(first.length, 1);
  await system.kill(CENTRE);
  await system.start(CENTRE, [{ code: CODE, ...CALLS }]);
  const provider = new Provider();
  provider.attach(dial(system, CENTRE));
  let runs = 0;
  provider.provideCall(CODE, () => {
    runs++;
    return hangs();
  });
  await advance(60_000);
  assert.equal(latest.error?.code, 'TIMEOUT');
  assert.equal(first.length + runs, 2);
});
