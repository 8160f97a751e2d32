// Cases that few seeds come to. Each is looked for with its rule broken, and that very seed has to pass with the rule.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterHistory } from '../../../dispatcher/dist/cluster/streams/cluster-history.js';
import { StreamRouter } from '../../../dispatcher/dist/cluster/streams/stream-router.js';
import { BulkTaskQueue } from '../../../dispatcher/dist/core/bulk-task-queue.js';
import { Subscriptions } from '../../../dispatcher/dist/protocol/subscriptions.js';
import { Stream } from '../../../dispatcher/dist/streams/stream.js';
import { SubscriptionEntry } from '../../../subscriber-sdk/dist/subscriptions/subscription-entry.js';
import { ClusterSimulation, type ClusterTerms } from './cluster.js';
import { patch } from './patch.js';

interface RareCase {
  readonly what: string;
  readonly terms?: ClusterTerms;
  /** Returns the way back. */
  readonly break: () => () => void;
  readonly finds: RegExp;
  /** The search begins here, to be short. */
  readonly from: number;
}

const SEEDS = 200;
const ignore = () => undefined;

const cases: RareCase[] = [
  {
    what: 'a new owner is asked before the stream has had its turn',
    break: () =>
      patch(Subscriptions, 'stream', (_self, original, args) => {
        const mend = patch(StreamRouter, 'follow', ignore);
        try {
          return original(...args);
        } finally {
          mend();
        }
      }),
    finds: /order|sequences/,
    from: 46,
  },
  {
    what: 'a subscriber goes on at a node that is behind',
    break: () => patch(SubscriptionEntry, 'take', (_self, original, args) => original(...args) || true),
    finds: /order|sequences/,
    from: 17,
  },
  {
    what: 'a node without a lease has much to let go',
    break: () => patch(BulkTaskQueue, 'runUntil', ignore),
    finds: /one upstream/,
    from: 13,
  },
  {
    what: 'two parts of the cluster have given the same sequences',
    terms: { slow: true, alone: 'keep' },
    break: () => patch(ClusterHistory, 'reached', ignore),
    finds: /sequences|convergence/,
    from: 89,
  },
  {
    what: 'another owner begins while a node stays with its upstream',
    break: () => patch(Stream, 'markBoundary', ignore),
    finds: /without a word/,
    from: 4,
  },
];

for (const { what, terms = { slow: true }, break: breakIt, finds, from } of cases) {
  test(`one history and one upstream: ${what}`, async (t) => {
    const run = (seed: number) => new ClusterSimulation(seed, terms).run();
    const mend = breakIt();
    let seed = from;
    while (seed < from + SEEDS && !finds.test(await run(seed).then(String, String))) seed++;
    mend();
    assert.ok(seed < from + SEEDS, 'no seed comes to the case');
    if (seed > from) t.diagnostic(`found sooner with "from: ${seed}"`);
    assert.ok((await run(seed)) > 100);
  });
}

/** Two nodes are cut off while the third one stops and begins another history. They come back one after the other. */
async function beginAnew(): Promise<void> {
  const sim = new ClusterSimulation(1, { keep: 'last' });
  const { world, log } = sim;
  const steps = [
    () => {},
    () => log.cut('c'),
    () => log.cut('b'),
    () => sim.stop(sim.nodes.get('a')!),
    () => {
      for (const watcher of sim.watchers) watcher.gaps = 0;
      log.mend('b');
    },
    () => log.mend('c'),
  ];
  for (const step of steps) {
    step();
    await world.run(world.now + 12_000);
  }
  await sim.converge();
  await sim.flows();
  assert.ok(
    sim.watchers.every(({ gaps }) => gaps > 0),
    'all are told that their history is lost',
  );
}

test('one history and one upstream: the cluster begins anew while nodes are out of it', beginAnew);

test('canary: a node that keeps streams of the history before is found', async (t) => {
  t.after(patch(ClusterHistory, 'endOutdated', ignore));
  await assert.rejects(beginAnew, /history is lost/);
});

test('canary: an owner that answers a node of another history is found', async (t) => {
  t.after(patch(ClusterHistory, 'isEpochOf', () => true));
  await assert.rejects(beginAnew, /order|sequences/);
});
