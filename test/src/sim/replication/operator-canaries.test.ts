// Each canary removes one safeguard against operator actions. The named check of the simulator must notice.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterAdmin } from '../../../../dispatcher/dist/admin/cluster/cluster-admin.js';
import type { KnownNode } from '../../../../dispatcher/dist/cluster/membership/known-nodes.js';
import { MovingHome } from '../../../../dispatcher/dist/cluster/queues/moving-home.js';
import { StreamRouter } from '../../../../dispatcher/dist/cluster/streams/stream-router.js';
import { Modules } from '../../../../dispatcher/dist/modules.js';
import { Queues } from '../../../../dispatcher/dist/queues/queues.js';
import { Reloader } from '../../../../dispatcher/dist/reloader.js';
import { DiskWatch } from '../../../../dispatcher/dist/replication/disk-watch.js';
import { Follower } from '../../../../dispatcher/dist/replication/follower.js';
import { LogStore } from '../../../../dispatcher/dist/replication/log-store.js';
import { LogWriter } from '../../../../dispatcher/dist/replication/log-writer.js';
import { Replica } from '../../../../dispatcher/dist/replication/replica.js';
import { Violation } from '../../support/simulated-runtime.js';
import { patch } from '../patch.js';
import { runSeeds } from '../seed-search.js';
import { type Action, operate } from './operators.js';

/** Number of seeds within which a canary must be detected. */
const SEEDS = 12;

type Canary = readonly [bug: string, action: Action, check: string, install: () => (() => void)[]];

const skip = (type: { prototype: object }, name: string, result?: unknown) => patch(type, name, () => result);
const trustPosition = () =>
  patch(Follower, 'catchUp', async (self) => ((await self.follow()) === 'end' ? self.position.sequence : 'trimmed'));

const canaries: readonly Canary[] = [
  ['a copy is trusted for its length', 'rollBackAllButOne', 'lineage', () => [trustPosition()]],
  [
    'a node that lacks purged entries passes for a standby',
    'purgeWithoutHome',
    'standby',
    () => [
      patch(Replica, 'follow', async (self, original, args) => {
        const progress = await original(...args);
        return Reflect.get(self, 'logState')?.entries === 0 ? 'end' : progress;
      }),
    ],
  ],
  [
    'a frozen home appends to a log that has been replaced',
    'restoreWithoutOneNode',
    'reported|available',
    () => [skip(LogWriter, 'isSameLog', true)],
  ],
  [
    'a base replaces a copy that has entries which the log lost',
    'rollBackAllButOne',
    'lineage',
    () => [
      patch(
        Replica,
        'rebuild',
        (self, original, args) => Reflect.set(self, 'divergence', undefined) && original(...args),
      ),
      // The claim in a seal is a second safeguard, which the seals of 1.0.0 lack.
      patch(Follower, 'newestBase', async (_, original) => {
        const seal = (await original()) as object | undefined;
        return seal && { ...seal, claim: undefined };
      }),
    ],
  ],
  [
    'a standby claims a log that is shorter than another copy',
    'rollBackLog',
    'delivered',
    () => [patch(Replica, 'takeOver', (_, original, [known]) => original(known, 0))],
  ],
  ['the home overlooks a purge', 'purgeUnderHome', 'recovery', () => [skip(LogStore, 'checkComplete')]],
  [
    'a former copy is served as an ordinary store',
    'changeHomeList',
    'lineage',
    () => [patch(Modules, 'openQueues', (self) => self.queues.open())],
  ],
  [
    'a standby ignores that it has no AMQP listener',
    'differInListeners',
    'reported',
    () => [skip(MovingHome, 'missingListener', '')],
  ],
  [
    'a standby without AMQP takes over first',
    'differInListeners',
    'listeners',
    () => [
      patch(MovingHome, 'review', (self, original, args) => {
        const restore = skip(MovingHome, 'missingListener', '');
        Reflect.set(self, 'vacantSince', Number.NEGATIVE_INFINITY);
        original(...args);
        restore();
      }),
    ],
  ],
  ['a stalled disk goes unnoticed', 'stallHomeDisk', 'available', () => [skip(DiskWatch, 'tick')]],
  ['a home with a full disk keeps its role', 'fillDisks', 'available', () => [skip(MovingHome, 'makeWay')]],
  [
    'a home yields to a standby whose disk is just as full',
    'fillDisks',
    'stable',
    () => [patch(MovingHome, 'makeWay', (_, original, [hosted, reason]) => original(hosted, reason, 0))],
  ],
  [
    'a home that NATS rejects keeps its role',
    'revokeWritePermission',
    'available',
    () => [skip(MovingHome, 'makeWay')],
  ],
  [
    'a home repeats an entry that no longer fits',
    'lowerEntryLimit',
    'available',
    () => [skip(LogWriter, 'checkRepeatable')],
  ],
  [
    'the queues of a missing home are listed as none',
    'rollBackLog',
    'unknown',
    () => [skip(ClusterAdmin, 'unavailableQueues', '')],
  ],
  [
    'a backup hides that its copy may be behind',
    'rollBackLog',
    'backup',
    () => [skip(Replica, 'catchUpForBackup', '')],
  ],
  [
    'a former home serves the queues that were declared at run time',
    'changeHomeList',
    'revived',
    () => [patch(Queues, 'restore', (_, original, [contents]) => original(contents, true))],
  ],
  [
    'a takeover applies a configuration that deletes a stored queue',
    'differInQueues',
    'delivered',
    () => [skip(Reloader, 'planQueues', { conflicts: [], effects: [], replaced: [] }), skip(Queues, 'check')],
  ],
  [
    'nodes do not compare their queue options',
    'differInQueues',
    'reported',
    () => [
      patch(StreamRouter, 'stateOf', (router, original, [known]) => {
        const { lease, since } = known as KnownNode;
        return original({ since, lease: { ...lease, queues: router.fingerprints.queues } });
      }),
    ],
  ],
];

for (const [bug, action, check, install] of canaries) {
  test(`the operator simulator detects that ${bug}`, async (t) => {
    for (const restore of install()) t.after(restore);
    const run = runSeeds(bug, SEEDS, (seed) => operate(seed, [action]));
    await assert.rejects(run, ({ message, cause }: Error) => {
      t.diagnostic(message);
      return cause instanceof Violation && check.split('|').includes(cause.checker);
    });
  });
}
