// The log is stored data: every later version must read each test/fixtures/log-N.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { decodeCommit, EMPTY_COMMIT, encodeCommit } from '../../../dispatcher/dist/replication/commit-codec.js';
import { CopyDirectory } from '../../../dispatcher/dist/replication/copy-directory.js';
import type { Topic } from '../../../dispatcher/dist/replication/log.js';
import { assertChunks, chunk, readAll, record } from '../dispatcher/stores/helpers.js';
import { MemoryLog } from '../sim/replication/memory-log.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { claim, startReplica } from './local-replica.js';

const fixture = (name: string, format: number) =>
  gunzipSync(readFileSync(new URL(`../../fixtures/log-${format}/${name}.gz`, import.meta.url)));

function storedLog(format = 1): MemoryLog {
  const log = new MemoryLog(16 * 1024, 2 ** 30);
  const entries: [number, Topic, string][] = JSON.parse(String(fixture('entries.json', format)));
  log.entries = entries.map(([sequence, topic, bytes]) => ({ sequence, topic, bytes: Buffer.from(bytes, 'base64') }));
  return Object.assign(log, { exists: true, last: entries.at(-1)![0] });
}

function follow(context: TestContext, log: MemoryLog, hasCopy: boolean, format = 1) {
  const directory = temporaryFolder(context);
  if (hasCopy) writeFileSync(join(directory, 'queues.db'), fixture('queues.db', format));
  return startReplica(log.client(), new CopyDirectory(directory));
}

for (const [who, hasCopy, format] of [
  ['an empty node', false, 1],
  ['an outdated copy', true, 1],
  ['an empty node', false, 2],
  ['an outdated copy', true, 2],
] as const) {
  test(`${who} reads a log of format ${format}`, async (t) => {
    const log = storedLog(format);
    assert.deepEqual(new Set(log.entries.map(({ bytes }) => bytes[0])), new Set([format]));
    assert.deepEqual(new Set(log.entries.map(({ bytes }) => bytes[1])), new Set([1, 2, 3, 4, 5, 6]));
    const replica = follow(t, log, hasCopy, format);
    try {
      const store = await claim(replica);
      const { records, queues, damages } = await store.open();
      assert.deepEqual(Object.fromEntries([...records].map(([key, value]) => [key, record(value)])), {
        kept: 'in the base',
        'größe/€': '',
      });
      assert.deepEqual([queues.map(({ queue }) => queue).sort(), damages], [[1, 2], []]);
      assertChunks(await readAll(store, 1), [chunk(1, 4), chunk(1, 6)]);
      assertChunks(await readAll(store, 2), [chunk(2, 2 ** 40, 2 ** 40 + 999)]);
    } finally {
      await replica.close();
    }
  });
}

test('a cut is stored as a free with a negated queue ID', () => {
  const commit = { ...EMPTY_COMMIT, free: [], cut: [{ queue: 2, first: 4, last: 8 }], split: [] };
  const stored = '0000000000000000000000000100000000000000000000c00000000000001040000000000000204000000000';
  assert.equal(Buffer.from(encodeCommit(commit)).toString('hex'), stored);
  assert.deepEqual(decodeCommit(Buffer.from(stored, 'hex')), commit);
});

test('a split is stored as a free with swapped ends, which is an empty range for earlier releases', () => {
  const commit = { ...EMPTY_COMMIT, free: [], cut: [], split: [{ queue: 2, first: 4, last: 8 }] };
  const stored = '0000000000000000000000000100000000000000000000400000000000002040000000000000104000000000';
  assert.equal(Buffer.from(encodeCommit(commit)).toString('hex'), stored);
  assert.deepEqual(decodeCommit(Buffer.from(stored, 'hex')), commit);
});

const changes: readonly (readonly [what: string, offset: number, value: number, error: RegExp])[] = [
  ['a newer format', 0, 3, /has format 3, but this version supports formats up to 2/],
  ['an unknown kind', 1, 7, /is malformed/],
  ['a changed byte', 20, 0xff, /entries \d+ and \d+ of the log contradict each other/],
];
for (const [what, offset, value, error] of changes) {
  test(`a node stops following at an entry with ${what}, and does not take over`, async (t) => {
    const log = storedLog();
    const { last } = log;
    log.entries.at(-1)!.bytes[offset] = value;
    const replica = follow(t, log, true);
    try {
      await until(() => replica.status.state === 'failed', 'the copy has failed', 60_000);
      assert.match(replica.status.error, error);
      assert.deepEqual([await replica.takeOver(Number.POSITIVE_INFINITY, 0), log.last], [undefined, last]);
    } finally {
      await replica.close();
    }
  });
}
