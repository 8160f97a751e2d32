import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { queue, ReplicatedCluster } from './replicated-cluster.js';

test('a standby that has missed a reload does not undo it at a takeover', requires('nats-server'), async () => {
  const services = [queue(1, { name: 'red' }), queue(2, { maxAge: '1h' })];
  await using cluster = await ReplicatedCluster.create({ services, cluster: { home: ['a', 'b'] } });
  const a = await cluster.start('a');
  await cluster.roles({ a: 'home' });
  const b = await cluster.start('b');
  await cluster.roles({ a: 'home', b: 'standby' });
  const edited = [queue(1, { name: 'green' }), queue(2, { maxAge: '7d' })];
  a.write({ ...a.configuration, services: edited });
  await a.query({ do: 'reload' });
  await (await a.publisher()).publish(1, 'for green');
  await cluster.stop('a');
  await cluster.roles({ b: 'home' });
  await cluster.problem('b', /code 1 is not fully applied/);
  await cluster.problem('b', /code 2 is not fully applied/);
  await b.query({ do: 'reload' });
  await cluster.problem('b', /code 2 is not fully applied/);
  const client = await b.client();
  const listed = async () => (await client.queues.list()).map(({ name, orphaned }) => [name, orphaned]).sort();
  assert.deepEqual(await listed(), [
    ['2', false],
    ['green', true],
  ]);

  b.write({ ...b.configuration, services: edited });
  await b.query({ do: 'reload' });
  assert.deepEqual(await listed(), [
    ['2', false],
    ['green', false],
  ]);
  assert.equal(await cluster.depth('b', 1), 1);
});

test('an outdated standby serves the queues that the previous home served', requires('nats-server'), async () => {
  const [moved, removed, deleted, returned] = [queue(1), queue(2), queue(3), queue(4, { home: 'c' })];
  const inMemory = (code: number, more = {}) => queue(code, { storage: 'memory', ...more });
  const services = [moved, removed, deleted, returned, inMemory(6), inMemory(7)];
  await using cluster = await ReplicatedCluster.create({ services, cluster: { home: ['a', 'b'] } });
  const [a, b] = [await cluster.start('a'), await cluster.start('b')];
  await cluster.roles({ a: 'home', b: 'standby' });
  const edited = [queue(1, { home: 'c' }), queue(4), queue(5), inMemory(6, { home: 'c' }), inMemory(7), inMemory(8)];
  a.write({ ...a.configuration, services: edited });
  await a.query({ do: 'reload' });
  await (await a.client()).queues.delete(3);
  await cluster.stop('a');
  await cluster.roles({ b: 'home' });
  const publisher = await b.publisher();
  const check = async () => {
    for (const code of [1, 2, 3, 6]) await assert.rejects(publisher.publish(code, 'x'), { code: 'UNKNOWN_SERVICE' });
    for (const code of [4, 5, 7]) await publisher.publish(code, 'x');
  };
  await check();
  for (const code of [1, 2, 3, 4, 5, 6, 8]) await cluster.problem('b', new RegExp(`code ${code} is not fully applied`));
  const { effects } = await b.query<{ effects: { kind: string; code?: number }[] }>({ do: 'reload' });
  const kinds = effects.flatMap(({ kind, code }) => (code === undefined ? [] : kind));
  assert.deepEqual(kinds, Array(7).fill('unapplied'));
  await check();
});

test(
  'a standby notices a reload that it reads together with the departure of the home',
  requires('nats-server'),
  async () => {
    const settings = { home: ['a', 'b'], lease: '20s' };
    await using cluster = await ReplicatedCluster.create({ services: [queue(1), queue(2)], cluster: settings });
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    await cluster.roles({ a: 'home', b: 'standby' });
    b.dispatcher.signal('SIGSTOP');
    a.write({ ...a.configuration, services: [queue(1)] });
    await a.query({ do: 'reload' });
    await cluster.stop('a');
    b.dispatcher.signal('SIGCONT');
    await cluster.roles({ b: 'home' });
    await assert.rejects((await b.publisher()).publish(2, 'x'), { code: 'UNKNOWN_SERVICE' });
  },
);

test('a standby that has reloaded before the home is not outdated', requires('nats-server'), async () => {
  await using cluster = await ReplicatedCluster.create({ services: [queue(1)], cluster: { home: ['a', 'b'] } });
  const [a, b] = [await cluster.start('a'), await cluster.start('b')];
  await cluster.roles({ a: 'home', b: 'standby' });
  for (const node of [b, a]) {
    node.write({ ...node.configuration, services: [queue(1), queue(2)] });
    await node.query({ do: 'reload' });
  }
  await cluster.stop('a');
  await b.logged('this node is the home of the queues');
  assert.doesNotMatch(b.dispatcher.stderr, /newer configuration/);
});
