// The log on a link to NATS that takes longer for one large entry than a request may.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterDefinition } from '@trunkline/dispatcher/internal';
import { silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { JetStreamLog } from '../../../dispatcher/dist/replication/jetstream-log.js';
import { entrySize } from '../../../dispatcher/dist/replication/log.js';
import { retryWhileUnavailable } from '../../../dispatcher/dist/replication/retry.js';
import { UploadPace } from '../../../dispatcher/dist/replication/upload-pace.js';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { ThinLink } from '../support/thin-link.js';

test('a slow entry is written and read once, and the next ones are smaller', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  using link = await ThinLink.start(Number(new URL(nats.url).port));
  const connection = new NatsConnection(
    { servers: [`nats://127.0.0.1:${link.port}`], lease: 100_000 },
    'test',
    'a',
    silentLog,
  );
  t.after(() => connection.close());
  const cluster = { name: 'test', replicas: 1, lease: 20_000, maxLogBytes: 64 * 1024 * 1024 } as ClusterDefinition;
  const log = new JetStreamLog(connection, cluster, silentLog);
  await retryWhileUnavailable(LIMIT, () => log.create());
  const entry = new Uint8Array(log.maxEntry);
  // One transfer takes 2.6 seconds, and a request times out after 2.
  for (const wire of [link.up, link.down]) wire.rate = 300_000;

  const appending = log.append(0, 'entry', entry);
  assert.notEqual(await log.state(), undefined, 'a request behind the entry is answered');
  assert.equal(await appending, true);
  assert.ok(entrySize(log) < entry.length / 4, `${entrySize(log)} bytes`);
  assert.equal((await log.from(1, 'all'))?.bytes.length, entry.length);
  for (const { carried } of [link.up, link.down]) assert.ok(carried < 1.1 * entry.length, `${carried} bytes`);
});

test('entries shrink for a thin link but not for a long round trip, and grow again', () => {
  const pace = new UploadPace();
  const upload = (bytes: number, at: number, took: number) => {
    pace.begin(at);
    pace.end(bytes, took, at + took);
    return [pace.entryBytes, pace.busyFor(at + took)];
  };
  pace.answered(600);
  assert.deepEqual(upload(700_000, 0, 650), [Number.POSITIVE_INFINITY, 0]);
  assert.deepEqual(upload(700_000, 1000, 2600), [140_000, 2600]);
  assert.deepEqual(upload(140_000, 3600, 10_600), [32_768, 13_200]);
  assert.equal(pace.busyFor(15_000), 0);
  assert.deepEqual(upload(32_768, 20_000, 610), [65_536, 0]);
});

test('a link counts as slow from the middle of a slow upload, and through the pauses and quick uploads after it', () => {
  const pace = new UploadPace();
  pace.answered(100);
  pace.begin(0);
  assert.deepEqual([pace.sinceSlow(250), pace.sinceSlow(350)], [Number.POSITIVE_INFINITY, 0]);
  pace.end(100_000, 500, 500);
  pace.begin(1000);
  pace.end(20_000, 120, 1120);
  assert.deepEqual([pace.sinceSlow(1200), pace.busyFor(1200)], [700, 0]);
});
