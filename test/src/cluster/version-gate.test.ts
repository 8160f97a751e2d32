// The lease store admits a node only while no node of another major version holds a lease.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { LeaseBucket } from '../../../dispatcher/dist/cluster/nats/lease-bucket.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { leaseOf, TestMember } from './fixtures.js';

const [BUCKET, KEYS] = ['KV_trunkline_test', '$KV.trunkline_test.'];
const [OPEN, RESERVED] = [[`${KEYS}>`], [`${KEYS}requires-trunkline-2.>`, `${KEYS}saved.>`]];
const nats = requires('nats-server');

async function openBucket(t: TestContext) {
  const server = await NatsServer.start();
  const client = await connect({ servers: server.url });
  t.after(() => client.close().then(() => server[Symbol.asyncDispose]()));
  const manager = await jetstreamManager(client);
  await manager.streams.add({ name: BUCKET, subjects: OPEN, max_msgs_per_subject: 64 });
  return {
    server,
    write: (key: string, version: string, duration = 600_000) =>
      manager.jetstream().publish(KEYS + key, JSON.stringify(leaseOf('x', { version, duration }))),
    setSubjects: (subjects: string[]) => manager.streams.update(BUCKET, { subjects }),
    subjects: async () => (await manager.streams.info(BUCKET)).config.subjects.join(),
  };
}

test('a node joins beside another minor version, after which NATS rejects other major versions', nats, async (t) => {
  const bucket = await openBucket(t);
  await bucket.write('requires-trunkline-2.x', '2.99.0');
  await using a = new TestMember(bucket.server, 'a');
  await until(() => a.complete === 1, 'the node is admitted');
  assert.deepEqual(a.events, ['x@1', 'complete']);
  await assert.rejects(bucket.write('x', '1.5.0'));
  await assert.rejects(bucket.write('requires-trunkline-3.x', '3.0.0'));
});

for (const [key, version] of [
  ['x', '1.5.0'],
  ['requires-trunkline-3.x', '3.0.0'],
] as const) {
  test(`a lease of ${version} that was stored just before the reservation can be renewed`, nats, async (t) => {
    const bucket = await openBucket(t);
    await bucket.write(key, version);
    await bucket.setSubjects(RESERVED);
    await using a = new TestMember(bucket.server, 'a');
    await until(async () => (await bucket.subjects()) === OPEN.join(), 'the reservation is lifted');
    assert.ok(a.members.obstacle.startsWith(`node x runs Trunkline ${version}, but this node runs 2.`));
    assert.deepEqual(a.events, []);
    await bucket.write(key, version, 100);
    await until(() => a.complete === 1, 'the lease has expired');
    assert.deepEqual([a.members.obstacle, await bucket.subjects()], ['', RESERVED.join()]);
  });
}

test('a foreign lease resets a node that has been admitted', nats, async (t) => {
  const bucket = await openBucket(t);
  await using a = new TestMember(bucket.server, 'a');
  await until(() => a.complete === 1, 'the node is admitted');
  await bucket.setSubjects(OPEN);
  await bucket.write('x', '1.5.0');
  await until(() => a.resets === 1 && a.members.obstacle !== '', 'the node has read the bucket again');
  assert.deepEqual(a.events, ['complete', 'reset']);
});

test('a node joins an empty bucket after its first reservation has failed', nats, async (t) => {
  const bucket = await openBucket(t);
  const reserve = t.mock.method(LeaseBucket.prototype, 'reserve');
  reserve.mock.mockImplementationOnce(() => Promise.reject(new Error('timeout')));
  await using a = new TestMember(bucket.server, 'a');
  await until(() => a.complete === 1, 'the node is admitted');
  assert.deepEqual([reserve.mock.callCount(), await bucket.subjects()], [2, RESERVED.join()]);
});
