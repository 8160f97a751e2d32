// Leases of nodes in a bucket of NATS: every change told once, in one order, whatever happens to the server.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { leaseOf, TestMember } from './fixtures.js';

const BUCKET = 'KV_trunkline_test';

test('every node is told all changes in one order, its own included', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'an empty list is complete, too');
  assert.deepEqual(a.told, ['complete']);
  assert.equal(await a.write(), 1);
  await using b = new TestMember(server, 'b');
  await until(() => b.complete === 1, 'the second node has read what there is');
  assert.deepEqual(b.told, ['a@1', 'complete']);
  assert.equal(await b.write({ acted: 1 }), 2);
  await until(() => a.leases.has('b') && b.leases.has('b'), 'both know both');
  assert.deepEqual(a.leases.get('b')!.lease, leaseOf('b', { acted: 1 }));
  await b.members.remove('a', 1);
  await until(() => !a.leases.has('a') && !b.leases.has('a'), 'one lease is removed');
  assert.deepEqual(a.told, ['complete', 'a@1', 'b@2', '-a@3']);
  assert.deepEqual(b.told, ['a@1', 'complete', 'b@2', '-a@3']);
  assert.equal(await a.write(), 4, 'a node whose lease was removed has another one');
});

test('a write or removal that names an older revision changes nothing', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  await a.write();
  await until(() => a.leases.has('a'), 'its lease is known');
  await a.write();
  await assert.rejects(a.members.write(leaseOf('a'), 1), /wrong last sequence/);
  await assert.rejects(a.members.write(leaseOf('a'), 0), /wrong last sequence/);
  await a.members.remove('a', 1);
  assert.equal(await a.members.write(leaseOf('a'), 2), 3);
  await until(() => a.told.length === 4, 'it is told what was written');
  assert.deepEqual(a.told, ['complete', 'a@1', 'a@2', 'a@3']);
});

test(
  'the server is killed and comes back: no change is left out and none is told twice',
  requires('nats-server'),
  async () => {
    await using server = await NatsServer.start();
    await using a = new TestMember(server, 'a');
    await using b = new TestMember(server, 'b');
    await until(() => a.complete + b.complete === 2, 'both have read what there is');
    await a.write();
    await b.write();
    await until(() => a.leases.size + b.leases.size === 4, 'both know both');
    for (let round = 0; round < 2; round++) {
      await server.kill();
      await until(() => !a.isConnected && !b.isConnected, 'both notice');
      await assert.rejects(a.write(), /no connection/);
      await server.start();
      await until(() => a.isConnected && b.isConnected, 'both are connected again');
      await until(() => a.write().then(Boolean, () => false), 'a lease can be renewed');
      await until(() => b.write().then(Boolean, () => false), 'and so can the other one');
    }
    const revisions = (told: readonly string[]) =>
      told.filter((entry) => entry.includes('@')).map((entry) => entry.split('@')[1]);
    await until(() => revisions(a.told).length >= 6 && a.told.length === b.told.length, 'all changes were told');
    assert.deepEqual(
      revisions(a.told),
      revisions(a.told).map((_, index) => `${index + 1}`),
    );
    assert.deepEqual(a.told, b.told);
  },
);

test('more changes than are kept were missed: everything is told anew', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  await a.write();
  await until(() => a.leases.has('a'), 'its lease is known');
  // the subscription stands still, as behind a frozen server
  a.members.disconnected();
  await using b = new TestMember(server, 'b');
  await until(() => b.complete === 1, 'the other node has read what there is');
  let revision = 0;
  for (let count = 0; count < 70; count++) revision = await b.members.write(leaseOf('b', { acted: count }), revision);
  a.members.connected(a.connection.client!);
  await until(() => a.complete === 2, 'the list is complete again');
  assert.deepEqual(a.told, ['complete', 'a@1', 'reset', 'a@1', `b@${revision}`, 'complete']);
});

test(
  'an operator removes the bucket: it is made anew, and everything is told anew',
  requires('nats-server'),
  async () => {
    await using server = await NatsServer.start();
    await using a = new TestMember(server, 'a');
    await until(() => a.complete === 1, 'the list is complete');
    await a.write();
    await until(() => a.leases.has('a'), 'its lease is known');
    const client = await connect({ servers: server.url.slice('nats://'.length) });
    await (await jetstreamManager(client)).streams.delete(BUCKET);
    await client.close();
    await until(() => a.write().then(Boolean, () => false), 'a lease can be written again');
    await until(() => a.complete === 2 && a.leases.has('a'), 'the new list is complete');
    assert.equal(a.resets, 1);
  },
);

test('a reader that falls silent is replaced', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  const manager = await jetstreamManager(client);
  for await (const { name } of manager.consumers.list(BUCKET)) await manager.consumers.delete(BUCKET, name);
  await a.write();
  await until(() => a.leases.has('a'), 'what was written is told all the same');
  const left = [];
  for await (const { name } of manager.consumers.list(BUCKET)) left.push(name);
  assert.equal(left.length, 1, 'readers do not pile up');
  await client.close();
});

test('a node that is gone is missed at once, though its lease goes on', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  {
    await using b = new TestMember(server, 'b');
    await until(() => b.complete === 1, 'the other node has read what there is');
    await b.write();
    await until(() => a.leases.has('b'), 'it is known');
    assert.deepEqual([...a.absent], []);
  }
  await until(() => a.absent.has('b'), 'it is missed');
  assert.ok(a.leases.has('b'));
});

test('without a server it waits for one', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await server.kill();
  await using a = new TestMember(server, 'a');
  await assert.rejects(a.write(), /no connection/);
  await server.start();
  await until(() => a.complete === 1, 'it has found the server');
});

test('a key that is no lease is no node', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new TestMember(server, 'a');
  await until(() => a.complete === 1, 'the list is complete');
  const client = await connect({ servers: server.url.slice('nats://'.length) });
  const stream = (await jetstreamManager(client)).jetstream();
  await stream.publish('$KV.trunkline_test.x', '{"node":"x"}');
  await stream.publish('$KV.trunkline_test.y', JSON.stringify({ ...leaseOf('y'), later: true }));
  await client.close();
  await until(() => a.told.length === 3, 'both are told');
  assert.deepEqual(a.told, ['complete', '-x@1', 'y@2']);
  assert.deepEqual(a.leases.get('y')!.lease, leaseOf('y'));
});
