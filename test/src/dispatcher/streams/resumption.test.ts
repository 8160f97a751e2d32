import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto/internal';
import type { Subscription } from '@trunkline/subscriber/core';
import { decideResumption, type ResumeFacts } from '../../../../dispatcher/dist/streams/delivery/resumption.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, observe, standalone, topologies } from '../../support/topologies.js';

const savedOf = ({ sequence, epoch }: Subscription) => ({ start: { after: sequence, epoch } });

test('a start position and the facts of a stream decide how a request resumes', () => {
  const { KEPT, LIVE, AFTER } = payload.StartFrom;
  const [none, epoch, other, copy] = [Uint8Array.of(), Uint8Array.of(1), Uint8Array.of(2), Uint8Array.of(3)];
  const usual = { isDuplicate: false, epoch, sequence: 9, takesPositions: true, table: undefined, interruptedAt: -1 };
  const table = { copy, knownSince: 3 };
  const cases: [Partial<payload.Start>, Partial<ResumeFacts>, string][] = [
    [{}, {}, 'resumed 5'],
    [{}, { isDuplicate: true }, 'duplicate 0'],
    [{ epoch: none }, {}, 'resumed 5'],
    [{ epoch: other }, {}, 'fresh 0'],
    [{}, { loss: () => ({ count: 1, first: 6, last: 6 }) }, 'lost 5'],
    [{}, { interruptedAt: 4 }, 'resumed 5'],
    [{}, { interruptedAt: 5 }, 'lost 5'],
    [{ sequence: 0 }, { interruptedAt: 0 }, 'lost 0'],
    [{ sequence: 0, epoch: none }, { interruptedAt: 5 }, 'resumed 0'],
    [{ from: LIVE }, {}, 'resumed 5'],
    [{ from: LIVE, epoch: none }, {}, 'fresh 0'],
    [{ from: LIVE }, { takesPositions: false }, 'fresh 0'],
    [{ from: KEPT }, {}, 'fresh 0'],
    [{ from: KEPT, epoch: copy, base: 3 }, { table }, 'continuedTable 5'],
    [{ from: KEPT, epoch: copy, base: 2 }, { table }, 'fresh 0'],
    [{ from: KEPT, epoch: copy, base: 10 }, { table }, 'fresh 0'],
    [{ from: KEPT, epoch: copy, base: 3, sequence: 0 }, { table }, 'fresh 0'],
    [{ from: KEPT, base: 3 }, { table }, 'fresh 0'],
  ];
  for (const [start, facts, expected] of cases) {
    const { kind, after } = decideResumption(
      { from: AFTER, sequence: 5, epoch, ...start },
      { ...usual, loss: () => undefined, ...facts },
    );
    assert.equal(`${kind} ${after}`, expected, JSON.stringify([start, facts]));
  }
});

// The relay of these topologies retains nothing.
for (const [where, start] of topologies.filter(([name]) => name !== 'through a relay')) {
  for (const [keep, linger, gaps] of [
    [{ ring: 10 }, '1m', 1],
    [{ ring: 10 }, '0s', 1],
    ['last', '1m', 0],
  ] as const) {
    test(`resuming across a new run has ${gaps} gaps with ${JSON.stringify({ keep, linger })} ${where}`, async () => {
      const { provide, client, nearClient, advance } = await start({ keep, linger, retry: true });
      let count = 0;
      const runs = await provide((run) => void run.respond(++count));
      observe(nearClient().subscribe(CODE));
      const visit = async (options = {}) => {
        const subscription = client().subscribe(CODE, options);
        const seen = observe(subscription);
        await advance(300);
        await subscription.close();
        await advance(300);
        return { saved: savedOf(subscription), seen: seen.slice(1, -1) };
      };
      const first = await visit();
      runs[0]!.end({ code: 'REFUSED', retryable: true });
      await advance(2000);
      const second = await visit(first.saved);
      assert.deepEqual(second.seen, [...Array(gaps).fill('gap 0 history'), '2', ...(keep === 'last' ? ['live'] : [])]);
      assert.deepEqual((await visit(second.saved)).seen, []);
    });
  }
}

test('the position of a subscription leaves out buffered messages', async () => {
  const { provide, client, advance } = await standalone({ keep: { ring: 10 }, linger: '1m' });
  await provide((run) => {
    for (const trade of [1, 2, 3, 4]) run.respond(trade);
  });
  const looped = client().subscribe(CODE);
  await advance(100);
  for await (const _ of looped) break;
  const handled = client().subscribe(CODE, savedOf(looped), () => new Promise(() => {}));
  await advance(100);
  const rest = observe(client().subscribe(CODE, savedOf(handled)));
  await advance(100);
  assert.deepEqual(rest, ['live', '3', '4']);
});

test('the epoch of a subscription changes after the buffered messages of the old one', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: { ring: 10 } }]);
  system.provider().provide(1, (run) => void run.respond('trade'));
  const subscription = system.client().subscribe(1);
  const epochs: Uint8Array[] = [];
  subscription.on('accepted', ({ epoch }) => epochs.push(epoch));
  await system.advance(1000);
  await system.server.restart();
  await system.advance(10_000);
  const loop = subscription[Symbol.asyncIterator]();
  for (const epoch of [epochs[0], epochs.at(-1)]) {
    const { value } = await loop.next();
    assert.deepEqual(savedOf(subscription).start, { after: value!.sequence, epoch });
  }
});
