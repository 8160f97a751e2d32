// Readiness, addresses and node names.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import amqplib from 'amqplib';
import { quiet } from '../support/in-process-daemon.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { freePort, ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const readiness = async (node: ProcessSystem) => (await fetch(`${node.logs('HTTP port open')[0]!.http}/readyz`)).status;

test('a node that has not joined its cluster is not ready, and tells subscribers why', async () => {
  const cluster = { name: 'test', node: 'a', nats: [`nats://127.0.0.1:${await freePort()}`] };
  await using node = await ProcessSystem.start({ cluster, http: '127.0.0.1:0', services: [{ code: 1 }] });
  assert.equal(await readiness(node), 503);
  const subscription = (await node.client()).subscribe(1, {}, () => {});
  const message = await new Promise((resolve) => subscription.on('waiting', (event) => resolve(event.message)));
  assert.match(String(message), /has not joined its cluster/);
});

test('a displaced home node confirms nothing until its name is free again', requires('nats-server'), async () => {
  const services = [{ code: 2, kind: 'queue' as const }];
  const more = { amqp: { address: '127.0.0.1:0' }, http: '127.0.0.1:0', dataDirectory: 'data', services };
  await using system = await ProcessCluster.start({ nodes: ['a'], cluster: { home: 'a' }, more });
  await using old = system.node('a');
  assert.equal(await readiness(old), 200);
  const publisher = await old.publisher(quiet);
  const url = (old.logs('AMQP port open')[0]!.amqp as string[])[0]!;
  const failed = once(await amqplib.connect(url), 'close');
  const successor = await system.add('a');
  await successor.logged('not joining the cluster');
  assert.equal(await readiness(old), 200);
  await successor.query({ do: 'acceptStore' });
  assert.match(String(await failed.catch((error) => error)), /another dispatcher has taken the name/);
  assert.equal(await readiness(old), 503);
  await assert.rejects(amqplib.connect(url));
  await assert.rejects(publisher.publish(2, 'lost', { timeoutMs: 500 }), { code: 'TIMEOUT' });
  successor.dispatcher.signal('SIGTERM');
  await old.logged('not joining the cluster');
  await old.query({ do: 'acceptStore' });
  await until(async () => (await readiness(old)) === 200, 'the first process has rejoined', LIMIT);
  await publisher.publish(2, 'stored', { timeoutMs: LIMIT });
});

test('a node whose address leads to another dispatcher is reached through NATS', requires('nats-server'), async () => {
  await using stranger = await ProcessSystem.start({ services: [{ code: 1 }] });
  await using system = await ProcessCluster.start({ nodes: ['a'], direct: true });
  await system.add('b', { address: system.node('a').address });
  await system.add('c', { address: stranger.address });
  await system.settled();
  await system.subscribe('a', 30);
  assert.deepEqual(
    (await system.view('a')).map(({ address }) => address),
    ['', 'nats:b', 'nats:c'],
  );
});
