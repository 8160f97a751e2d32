// A node that does not store a queue must not apply what the queue's home would refuse.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type CopyRow, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const queue = (code: number, name: string, more: object = {}) => ({ code, name, kind: 'queue' as const, ...more });

/** Starts the home a and the node b, and waits until they see each other. */
async function startNodes(system: ReplicatedCluster) {
  const nodes = await Promise.all([system.start('a'), system.start('b')]);
  for (const node of nodes) {
    const isJoined = async () => (await node.list<CopyRow>('nodes')).filter(({ state }) => state === 'up').length === 2;
    await system.until(isJoined, 'the nodes see each other');
  }
  return nodes;
}

test('a node checks its queues against their home', requires('nats-server'), async (t) => {
  const [jobs, payroll] = [queue(41, 'jobs'), queue(42, 'payroll')];
  await using system = await ReplicatedCluster.create({ cluster: { home: 'a' }, services: [jobs, payroll] });
  const [a, b] = await startNodes(system);
  await (await a.publisher()).publish(42, 'salary');
  const write = (...queues: ReturnType<typeof queue>[]) => b.write({ ...b.configuration, services: queues });
  const reload = async (dryRun: boolean) => {
    const answer = await (await b.client()).request(0, { params: { do: 'reload', dryRun } });
    return (answer.json() as { effects: { text: string }[] }).effects.map(({ text }) => text).join('\n');
  };

  await t.test('a dry run lists the effects at the home, and a home that does not answer', async () => {
    write(jobs, queue(43, 'typo', { home: 'aa' }));
    const text = await reload(true);
    assert.match(text, /once the home a has this configuration, queue payroll \(42\) is removed/);
    assert.match(text, /the home aa did not answer/);
  });

  await t.test('a reload is refused if the home would refuse it', async () => {
    write(queue(42, 'jobs'));
    await assert.rejects(reload(false), /"jobs" would receive the 1 stored message of the queue "payroll"/);
  });

  await t.test('a refusal names the node at which to delete a queue', async () => {
    await (await a.client()).queues.declare(44);
    write(jobs, payroll, queue(44, 'other', { storage: 'memory' }));
    await assert.rejects(reload(true), /"trunkline delete 44 --node a"/);
  });

  await t.test('a queue stays available while only one node has renamed it', async () => {
    write(queue(41, 'tasks'), payroll);
    await reload(false);
    const consumer = (await b.client()).consume(41, { group: 'g' }, () => {});
    await consumer.accepted();
    await consumer.close();
  });

  await t.test('the home refuses the consumers of a node that has started with other codes', async () => {
    write(queue(42, 'jobs'));
    await system.stop('b');
    await b.startDispatcher();
    const got: string[] = [];
    (await b.client()).consume(42, { group: 'g' }, (message) => got.push(message.text())).on('error', () => {});
    const isReported = async () =>
      JSON.stringify(await a.query({ show: 'overview' })).includes('has the code 41 at its home a');
    await until(async () => got.length > 0 || (await isReported()), 'the home has answered', 10_000);
    assert.deepEqual(got, []);
  });
});

test('a declared queue that gets another home is served only there', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({ cluster: { home: 'a' }, services: [queue(41, 'other')] });
  const [a, b] = await startNodes(system);
  const client = await a.client();
  await client.queues.declare(42, {}, 'jobs');
  const audit = client.consume(42, { group: 'audit' }, () => {});
  await audit.accepted();
  await audit.close();
  for (const node of [a, b]) {
    const services = [...node.configuration.services!, queue(42, 'jobs', { home: 'b' })];
    node.write({ ...node.configuration, services });
  }
  const report = JSON.stringify(await a.query({ do: 'reload' }));
  await b.query({ do: 'reload' });
  assert.match(report, /jobs \(42\) moves to another node without the consumer groups ..audit/);
  const got: string[] = [];
  await (await b.client()).consume(42, { group: 'g' }, (message) => got.push(message.text())).accepted();
  await (await a.publisher()).publish(42, 'reloaded');
  await a.restartDispatcher();
  await (await a.publisher()).publish(42, 'restarted');
  await until(() => got.length === 2, 'the worker has both messages');
});

test('a former home still serves a declared queue that has messages', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({ cluster: { home: 'b' }, services: [queue(41, 'other')] });
  const former = await system.start('b');
  await (await former.client()).queues.declare(42, {}, 'jobs');
  await (await former.publisher()).publish(42, 'order 7');
  await system.stop('b');
  former.write({ ...former.configuration, cluster: { ...former.configuration.cluster!, home: 'a' } });
  await former.startDispatcher();
  const got: string[] = [];
  (await former.client()).consume(42, { group: 'g' }, (message) => void got.push(message.text()));
  await until(() => got.length > 0, 'the message is delivered');
  assert.deepEqual(got, ['order 7']);
});
