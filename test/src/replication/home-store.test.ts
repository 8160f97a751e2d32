import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { chunk, commit, ranges, readAll } from '../dispatcher/stores/helpers.js';
import { MemoryDisk } from '../sim/replication/memory-copy.js';
import { MemoryLog } from '../sim/replication/memory-log.js';
import { until } from '../support/wait.js';
import { claim, startReplica } from './local-replica.js';

for (const [confirmAfter, early] of [
  ['copy', []],
  ['log', [1]],
] as const) {
  test(`with confirmAfter "${confirmAfter}", a stalled disk lets ${early.length} of two commits resolve`, async () => {
    const log = new MemoryLog(1024, 2 ** 30);
    let disk = Promise.resolve();
    let resume = () => {};
    const replica = startReplica(
      log.client(),
      new MemoryDisk().location(() => disk),
      { confirmAfter },
    );
    try {
      const store = await claim(replica);
      await store.open();
      disk = new Promise((resolve) => {
        resume = resolve;
      });
      const { last } = log;
      const resolved: number[] = [];
      const commits = [1, 2].map((first) =>
        store.commit(commit({ append: [chunk(1, first)] })).then(() => resolved.push(first)),
      );
      await until(() => log.last === last + 2, 'the log has both commits');
      await nextTurn();
      assert.deepEqual(resolved, early);
      resume();
      await Promise.all(commits);
      assert.equal(ranges(await readAll(store, 1)), '1-1 2-2');
    } finally {
      resume();
      await replica.close();
    }
  });
}

test('an idle home notices from the log that another node has taken over', async () => {
  const log = new MemoryLog(1024, 2 ** 30);
  const [a, b] = [0, 1].map(() =>
    startReplica(
      log.client(),
      new MemoryDisk().location(async () => {}),
    ),
  );
  try {
    const store = await claim(a!);
    await store.open();
    let reason = '';
    store.onLost = ({ message }) => {
      reason = message;
    };
    await claim(b!);
    await until(() => reason !== '', 'the old home gives up');
    await assert.rejects(store.commit(commit({})), /another node has taken over/);
  } finally {
    await Promise.all([a!.close(), b!.close()]);
  }
});

test('a home whose disk is nearly full rejects messages before they enter the log, and still deletes', async () => {
  const [log, disk] = [new MemoryLog(1024, 2 ** 30), new MemoryDisk()];
  const replica = startReplica(
    log.client(),
    disk.location(async () => {}),
  );
  try {
    const store = await claim(replica);
    await store.open();
    await store.commit(commit({ append: [chunk(1, 1)] }));
    disk.free = 1024 * 1024;
    assert.equal((await store.usage()).free, 0);
    const { last } = log;
    await assert.rejects(store.commit(commit({ append: [chunk(1, 2)] })), { code: 'STORE_FULL' });
    assert.equal(log.last, last);
    await store.commit(commit({ drop: [1] }));
    disk.free = 2 ** 30;
    await store.commit(commit({ append: [chunk(1, 2)] }));
  } finally {
    await replica.close();
  }
});

test('with confirmAfter "log", the copy merges commits that follow each other, and reads see all of them', async () => {
  const log = new MemoryLog(1024, 2 ** 30);
  let transactions = 0;
  const location = new MemoryDisk().location(async () => void transactions++);
  const { promise: closed, resolve: close } = Promise.withResolvers<void>();
  // Only the interval between two transactions is this short.
  const pause = (ms: number) => (ms === 20 ? closed : sleep(ms / 100));
  const replica = startReplica(log.client(), location, { confirmAfter: 'log', pause });
  try {
    const store = await claim(replica);
    await store.open();
    transactions = 0;
    for (let first = 1; first <= 50; first++) await store.commit(commit({ append: [chunk(1, first)] }));
    assert.equal((await readAll(store, 1)).length, 50);
    assert.ok(transactions < 25, `${transactions} transactions`);
  } finally {
    close();
    await replica.close();
  }
});
