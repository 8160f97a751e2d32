// The NATS lease store reports every change once and in the same order on all nodes, even when the server fails.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { leaseOf, TestMember } from './fixtures.js';

const BUCKET = 'KV_trunkline_test';

test('every node sees all lease changes in the same order, including its own', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the empty initial list is complete');
  assert.deepEqual(a.events, ['complete']);
  assert.equal(await a.write(), 1);
  await using b = new TestMember(server, 'b');
  await until(() => b.complete === 1, 'the second node has loaded the leases');
  assert.deepEqual(b.events, ['a@1', 'complete']);
  assert.equal(await b.write({ acted: 1 }), 2);
  await until(() => a.leases.has('b') && b.leases.has('b'), 'both nodes see the second lease');
  assert.deepEqual(a.leases.get('b')!.lease, leaseOf('b', { acted: 1 }));
  await b.members.remove('a', 1);
  await until(() => !a.leases.has('a') && !b.leases.has('a'), 'one lease is removed');
  assert.deepEqual(a.events, ['complete', 'a@1', 'b@2', '-a@3']);
  assert.deepEqual(b.events, ['a@1', 'complete', 'b@2', '-a@3']);
  assert.equal(await a.write(), 4, 'a node can write a new lease after its lease was removed');
});

test('a write or removal with an outdated revision has no effect', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  await a.write();
  await until(() => a.leases.has('a'), 'the node sees its own lease');
  await a.write();
  await assert.rejects(a.members.write(leaseOf('a'), 1), /wrong last sequence/);
  await assert.rejects(a.members.write(leaseOf('a'), 0), /wrong last sequence/);
  await a.members.remove('a', 1);
  assert.equal(await a.members.write(leaseOf('a'), 2), 3);
  await until(() => a.events.length === 4, 'the node sees all its writes');
  assert.deepEqual(a.events, ['complete', 'a@1', 'a@2', 'a@3']);
});

test('no lease change is missed or repeated when the NATS server restarts', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await using b = new TestMember(server, 'b');
  await until(() => a.complete + b.complete === 2, 'both nodes have loaded the leases');
  await a.write();
  await b.write();
  await until(() => a.leases.size + b.leases.size === 4, 'both nodes see both leases');
  for (let round = 0; round < 2; round++) {
    await server.kill();
    await until(() => !a.isConnected && !b.isConnected, 'both nodes detect the disconnect');
    await assert.rejects(a.write(), /no connection/);
    await server.start();
    await until(() => a.isConnected && b.isConnected, 'both nodes have reconnected');
    await until(() => a.write().then(Boolean, () => false), 'the first lease can be renewed');
    await until(() => b.write().then(Boolean, () => false), 'the second lease can be renewed');
  }
  const revisions = (events: readonly string[]) =>
    events.filter((entry) => entry.includes('@')).map((entry) => entry.split('@')[1]);
  await until(() => revisions(a.events).length >= 6 && a.events.length === b.events.length, 'all changes are reported');
  assert.deepEqual(
    revisions(a.events),
    revisions(a.events).map((_, index) => `${index + 1}`),
  );
  assert.deepEqual(a.events, b.events);
});

test('reloads all leases after missing more changes than the bucket retains', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  await a.write();
  await until(() => a.leases.has('a'), 'the node sees its own lease');
  // Stop the watch, as a frozen server would.
  a.members.disconnected();
  await using b = new TestMember(server, 'b');
  await until(() => b.complete === 1, 'the other node has loaded the leases');
  let revision = 0;
  for (let count = 0; count < 70; count++) revision = await b.members.write(leaseOf('b', { acted: count }), revision);
  a.members.connected(a.connection.client!);
  await until(() => a.complete === 2, 'the list is complete again');
  assert.deepEqual(a.events, ['complete', 'a@1', 'reset', 'a@1', `b@${revision}`, 'complete']);
});

test('recreates a deleted bucket and reloads all leases', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  await a.write();
  await until(() => a.leases.has('a'), 'the node sees its own lease');
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  await (await jetstreamManager(client)).streams.delete(BUCKET);
  await client.close();
  await until(() => a.write().then(Boolean, () => false), 'a lease can be written again');
  await until(() => a.complete === 2 && a.leases.has('a'), 'the new list is complete');
  assert.equal(a.resets, 1);
});

test('replaces a JetStream consumer that stopped delivering', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  const manager = await jetstreamManager(client);
  for await (const { name } of manager.consumers.list(BUCKET)) await manager.consumers.delete(BUCKET, name);
  await a.write();
  await until(() => a.leases.has('a'), 'the write is reported');
  const left = [];
  for await (const { name } of manager.consumers.list(BUCKET)) left.push(name);
  assert.equal(left.length, 1, 'there is exactly one JetStream consumer');
  await client.close();
});

test('reports a disconnected node as absent before its lease expires', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  {
    await using b = new TestMember(server, 'b');
    await until(() => b.complete === 1, 'the other node has loaded the leases');
    await b.write();
    await until(() => a.leases.has('b'), 'the second lease is visible');
    assert.deepEqual([...a.absent], []);
  }
  await until(() => a.absent.has('b'), 'the second node is reported as absent');
  assert.ok(a.leases.has('b'));
});

test('waits for a NATS server that is not running yet', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await server.kill();
  await using a = new TestMember(server, 'a');
  await assert.rejects(a.write(), /no connection/);
  await server.start();
  await until(() => a.complete === 1, 'the node has connected and loaded the leases');
});

test('treats a key with an invalid lease as no node', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  const stream = (await jetstreamManager(client)).jetstream();
  await stream.publish('$KV.trunkline_test.requires-trunkline-2.x', '{"node":"x"}');
  await stream.publish('$KV.trunkline_test.requires-trunkline-2.y', JSON.stringify({ ...leaseOf('y'), later: true }));
  await client.close();
  await until(() => a.events.length === 3, 'both keys are reported');
  assert.deepEqual(a.events, ['complete', '-x@1', 'y@2']);
  assert.deepEqual(a.leases.get('y')!.lease, leaseOf('y'));
});
