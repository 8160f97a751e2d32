import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type MemberPort, queueDefaults } from '@trunkline/dispatcher/internal';
import { ack, MemoryAmqpBroker } from '../../../support/memory-amqp-broker.js';

/** Starts a broker with five jobs in a configured queue, which drops a job after one failed attempt. */
async function start() {
  const world = await MemoryAmqpBroker.start();
  const { queues } = world.queues;
  const options = { ...queueDefaults, ackTimeout: 1000, maxDeliveries: 1 };
  queues.configure([{ code: 500, name: 'jobs', options, amqp: { vhost: '/', name: 'jobs' } }]);
  const one = world.connect();
  await one.fill('jobs', 'a', 'b', 'c', 'd', 'e');
  return { world, one, queue: queues.find(500)! };
}

test('prefetched jobs do not time out while the worker acknowledges earlier ones', async () => {
  const { world, one, queue } = await start();
  const worker = await one.consume('jobs');
  for (const job of worker.take()) {
    await world.advance(800);
    ack(job);
  }
  assert.deepEqual([worker.bodies, queue.counters.acknowledged], ['', 5]);
});

test('a job times out although the worker acknowledges later ones', async () => {
  const { world, one, queue } = await start();
  for (const job of (await one.consume('jobs')).take().slice(1)) {
    await world.advance(600);
    ack(job);
  }
  assert.deepEqual([queue.counters.deadLettered, queue.counters.acknowledged, queue.depth], [1, 4, 0]);
});

test('the jobs behind a stuck one stay with the only worker, and move to another without a failed attempt', async () => {
  const { world, one, queue } = await start();
  const stuck = await one.consume('jobs');
  const [slow] = stuck.take();
  await world.advance(1500);
  assert.deepEqual([stuck.bodies, queue.counters.deadLettered], ['', 1]);
  ack(slow!);
  const other = await world.connect().consume('jobs', { noAck: true });
  stuck.ready = false;
  await world.advance(800);
  assert.equal(other.bodies, '');
  await world.advance(400);
  assert.deepEqual([other.bodies, queue.counters.deadLettered], ['c d e', 2]);
});

test('an acknowledgement after the timeout finishes the job', async () => {
  const world = await MemoryAmqpBroker.start();
  const { queues } = world.queues;
  const options = { ...queueDefaults, ackTimeout: 1000 };
  queues.configure([{ code: 500, name: 'jobs', options, amqp: { vhost: '/', name: 'jobs' } }]);
  const queue = queues.find(500)!;
  const one = world.connect();
  await one.fill('jobs', 'a');
  const worker = await one.consume('jobs');
  const [slow] = worker.take();
  worker.ready = false;
  await world.advance(1500);
  assert.deepEqual([queue.groupSet.named.get('amqp')!.inFlightCount, queue.depth], [0, 1]);
  ack(slow!);
  await world.settle();
  assert.deepEqual([await one.drain('jobs'), queue.depth], ['', 0]);
});

test('for an SDK consumer, a queue that a client has declared retries at once, unlike a configured one', async () => {
  const world = await MemoryAmqpBroker.start();
  const { queues } = world.queues;
  const amqp = { vhost: '/', name: 'configured' };
  queues.configure([{ code: 500, name: 'configured', options: queueDefaults, amqp }]);
  const one = world.connect();
  await one.queue('declared');
  const attempts = async (name: string, code: number) => {
    let count = 0;
    const deliver = () => void count++;
    const port: MemberPort = { room: 9, maxMessage: 2 ** 30, deliver, recall() {}, lost() {}, ended() {} };
    const member = queues.find(code)!.groupSet.join('amqp', '', 'earliest', port, { window: 1, backoff: true });
    member.start();
    await one.fill(name, 'a');
    for (let attempt = 0; attempt < 5; attempt++) {
      member.nack([{ first: 1, last: 1 }], member.retryDelay, 'failed');
      await world.settle();
    }
    return count;
  };
  assert.deepEqual([await attempts('declared', 900_000), await attempts('configured', 500)], [6, 1]);
});

test('a draining connection gets only replies, and its unacknowledged jobs have not failed', async () => {
  const { world, one, queue } = await start();
  await one.queue('replies', { exclusive: true });
  const replies = await one.consume('replies', { noAck: true });
  await one.get('jobs');
  one.channel.setPrefetch(2, false);
  const worker = await one.consume('jobs');
  one.connection.drain();
  ack(worker.got[0]!);
  void one.channel.get('jobs', { noAck: true });
  await one.fill('replies', 'done');
  assert.deepEqual([worker.bodies, replies.bodies, one.connection.hasUnacknowledged], ['b c', 'done', true]);
  await world.done(one.connection.close());
  assert.deepEqual([await world.connect().drain('jobs'), queue.counters.deadLettered], ['a c d e', 0]);
});

test('queue.purge recalls the jobs that an SDK consumer in the same group has prefetched', async () => {
  const { world, one, queue } = await start();
  let asked = 0;
  const port: MemberPort = { room: 9, maxMessage: 2 ** 30, deliver() {}, recall() {}, lost() {}, ended() {} };
  const terms = { window: 4, concurrency: 1 };
  const member = queue.groupSet.join('amqp', '', 'earliest', { ...port, askToHandBack: () => asked++ }, terms);
  member.start();
  await world.settle();
  member.progress({ begun: 1, received: 4 });
  assert.deepEqual([await world.done(one.channel.purgeQueue('jobs')), asked], [4, 1]);
  member.handBack([{ first: 2, last: 4 }], false);
  assert.equal(member.inFlight.size, 1);
});

test('a worker that leaves fails only its oldest job and those that it has overtaken', async () => {
  const { world, one, queue } = await start();
  ack((await one.consume('jobs')).take()[2]!);
  await world.done(one.connection.close());
  assert.deepEqual([await world.connect().drain('jobs'), queue.counters.deadLettered], ['d e', 2]);
});
