// After a partition, the former leader of a stream in NATS 2.9 can keep an entry that was never confirmed, at the
// sequence where the other servers have the confirmed one.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterDefinition } from '@trunkline/dispatcher/internal';
import { silentLog } from '@trunkline/proto/internal';
import type { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { EMPTY_COMMIT, encodeCommit } from '../../../dispatcher/dist/replication/commit-codec.js';
import { CopyDirectory } from '../../../dispatcher/dist/replication/copy-directory.js';
import { type ClaimPayload, encodeEntry, encodeJson, Kind, START } from '../../../dispatcher/dist/replication/entry.js';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';
import type { ReplicationLog, StoredEntry } from '../../../dispatcher/dist/replication/log.js';
import { LogWriter } from '../../../dispatcher/dist/replication/log-writer.js';
import { assertChunks, chunk, commit, readAll } from '../dispatcher/stores/helpers.js';
import { MemoryLog } from '../sim/replication/memory-log.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { claim, startReplica } from './local-replica.js';

const timing = { pause: async () => {}, now: () => 0 };
const claimOf = (node: string) => encodeJson({ log: 'id', node, run: node, importing: false } satisfies ClaimPayload);
const commitOf = (size: number) => encodeCommit(commit({ append: [chunk(1, 1, 1, size)] }));

/** Returns a log with the claim of node a, and a function that returns a writer at that claim. */
async function claimedLog() {
  const log = Object.assign(new MemoryLog(64 * 1024, 2 ** 30), { exists: true });
  const first = new LogWriter({ log: log.client(), ...timing }, START, 0);
  await first.append(Kind.CLAIM, claimOf('a'));
  const { position } = first;
  return {
    log,
    position,
    writerOn: (client: ReplicationLog) => new LogWriter({ log: client, ...timing }, position, 1),
  };
}

/** Returns a client whose reads find `unconfirmed` in place of the log's entry for as long as `isAsked` is true. */
function disagreeing(log: MemoryLog, unconfirmed: StoredEntry, isAsked = () => true): ReplicationLog {
  const client = log.client();
  const from: ReplicationLog['from'] = async (sequence, filter) =>
    sequence === unconfirmed.sequence && isAsked() ? unconfirmed : client.from(sequence, filter);
  const several: ReplicationLog['several'] = async (sequence, filter) => {
    const first = await from(sequence, filter);
    const second = first && (await from(first.sequence + 1, filter));
    return [first, second].flatMap((entry) => entry ?? []);
  };
  return { ...client, from, several };
}

for (const [what, confirmed, kind, payload] of [
  ['commit in place of a claim', Kind.CLAIM, Kind.COMMIT, commitOf(50)],
  ['claim in place of a commit', Kind.COMMIT, Kind.CLAIM, claimOf('c')],
  ['claim in place of a piece', Kind.PIECE, Kind.CLAIM, claimOf('c')],
] as const) {
  test(`a node does not apply an unconfirmed ${what}, and continues when another server answers`, async (t) => {
    const { log, position, writerOn } = await claimedLog();
    const writer = writerOn(log.client());
    await writer.append(confirmed, confirmed === Kind.CLAIM ? claimOf('b') : encodeCommit(EMPTY_COMMIT));
    await writer.append(Kind.COMMIT, commitOf(40));
    let isAsked = true;
    const client = disagreeing(log, { sequence: 2, bytes: encodeEntry(position, kind, payload) }, () => isAsked);
    const replica = startReplica(client, new CopyDirectory(temporaryFolder(t)));
    try {
      await until(() => replica.status.state === 'failed', 'the copy has failed', 60_000);
      assert.equal(replica.status.position, 1);
      assert.match(replica.status.error, /entries 2 and 3 of the log contradict each other/);
      isAsked = false;
      await until(() => replica.status.state === 'standby', 'the copy is current', 60_000);
      const home = await claim(replica);
      await home.open();
      assertChunks(await readAll(home, 1), [chunk(1, 1, 1, 40)]);
    } finally {
      await replica.close();
    }
  });
}

test('a replaced home does not confirm a commit that only one server has', async () => {
  const { log, position, writerOn } = await claimedLog();
  const successor = writerOn(log.client());
  await successor.append(Kind.CLAIM, claimOf('b'));
  await successor.append(Kind.COMMIT, commitOf(40));
  const replaced = writerOn(disagreeing(log, { sequence: 2, bytes: encodeEntry(position, Kind.COMMIT, commitOf(50)) }));
  assert.equal(await replaced.append(Kind.COMMIT, commitOf(50)), false);
});

test('a replaced home asks the leader if a server ends with the unconfirmed commit', async () => {
  const { log, position, writerOn } = await claimedLog();
  const successor = writerOn(log.client());
  await successor.append(Kind.CLAIM, claimOf('b'));
  await successor.append(Kind.COMMIT, commitOf(40));
  const leader = log.client();
  const replica = [(await leader.from(1, 'all'))!.bytes, encodeEntry(position, Kind.COMMIT, commitOf(50))];
  const request = async (subject: string, body: string) => {
    if (!subject.startsWith('$JS.API')) return { json: () => ({ error: { err_code: 10071 } }) };
    const { seq } = JSON.parse(body);
    if (subject.includes('.DIRECT.GET.'))
      return seq > replica.length
        ? { headers: { code: 404, get: () => '' } }
        : { headers: { get: () => String(seq) }, data: replica[seq - 1] };
    const data = Buffer.from((await leader.from(seq, 'all'))!.bytes).toString('base64');
    return { json: () => ({ message: { seq, data } }) };
  };
  const connection = { client: { request } } as unknown as NatsConnection;
  const nats = new JetStreamLog(connection, { name: 'test', lease: 100_000 } as ClusterDefinition, silentLog);
  assert.equal(await writerOn(nats).append(Kind.COMMIT, commitOf(50)), false);
});

test('a replaced home confirms a commit whose reply was lost, if the next claim continues it', async () => {
  const { log, writerOn } = await claimedLog();
  const earlier = writerOn(log.client());
  await earlier.append(Kind.COMMIT, commitOf(50));
  await earlier.append(Kind.CLAIM, claimOf('b'));
  assert.equal(await writerOn(log.client()).append(Kind.COMMIT, commitOf(50)), true);
});
