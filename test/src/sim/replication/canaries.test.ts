// Each canary breaks one rule of the replication protocol. The simulator must notice.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommitBatch } from '../../../../dispatcher/dist/replication/commit-batch.js';
import { type Entry, Kind } from '../../../../dispatcher/dist/replication/entry.js';
import { Follower } from '../../../../dispatcher/dist/replication/follower.js';
import type { ReplicationLog } from '../../../../dispatcher/dist/replication/log.js';
import { LogStore } from '../../../../dispatcher/dist/replication/log-store.js';
import { LogWriter } from '../../../../dispatcher/dist/replication/log-writer.js';
import { patch } from '../patch.js';
import { runSeeds } from '../seed-search.js';
import { simulate } from './simulation.js';

const logOf = (owner: object) => Reflect.get(owner, 'log') as ReplicationLog;
const endOf = async (owner: object) =>
  (
    await logOf(owner)
      .state()
      .catch(() => undefined)
  )?.last;

const canaries: Readonly<Record<string, () => () => void>> = {
  'a deposed home takes the entry in its place for its own': () =>
    patch(LogWriter, 'attempt', async (_, original, args) =>
      (await original(...args)) === undefined ? undefined : true,
    ),
  'a deposed home appends at the new end of the log': () =>
    patch(LogWriter, 'attempt', async (self, original, args) => {
      const isStored = await original(...args);
      if (isStored !== false || self.position.claim === undefined) return isStored;
      self.end = (await endOf(self)) ?? self.end;
      return undefined;
    }),
  'a node claims the log without having read its end': () =>
    patch(Follower, 'catchUp', async (self, original) => {
      const end = await original();
      return typeof end === 'number' ? end : ((await endOf(self)) ?? end);
    }),
  'a claim does not void an unfinished commit': () =>
    patch(Follower, 'commitOf', (_, original, [entry]) =>
      (entry as Entry).kind === Kind.CLAIM ? undefined : original(entry),
    ),
  'trimming purges the commits that were made while the base was written': () =>
    patch(LogStore, 'trim', async (self, original) => {
      await original();
      await self.log.purgeBefore(self.position().sequence).catch(() => undefined);
    }),
  'trimming purges the log before the base is sealed': () =>
    patch(LogStore, 'append', async (self, original, args) => {
      await original(...args);
      if (args[0] === Kind.BEGIN) await self.log.purgeBefore(self.position().sequence).catch(() => undefined);
    }),
  'a standby skips the entries that were trimmed': () => patch(Follower, 'isNext', () => true),
  'a standby merges commits across deletions': () => patch(CommitBatch, 'accepts', () => true),
};

for (const [name, install] of Object.entries(canaries)) {
  test(`the replication simulator detects that ${name}`, async (t) => {
    t.after(install());
    const run = runSeeds(name, 40, (seed) => simulate(seed, seed));
    await assert.rejects(run, ({ message, cause }: Error) => {
      t.diagnostic(message);
      return cause instanceof assert.AssertionError;
    });
  });
}
