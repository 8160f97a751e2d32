import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AmqpDrain } from '../../../../../dispatcher/dist/amqp/broker/drain.js';
import { ack, MemoryAmqpBroker, nack } from '../../../support/memory-amqp-broker.js';

/** Begins a drain of 10 seconds while a job is running. */
async function start(scope: 'broker' | 'node' = 'broker') {
  const world = await MemoryAmqpBroker.start();
  const [worker, service, sender] = [world.connect(), world.connect(), world.connect()];
  await worker.queue('jobs', { durable: true });
  await worker.fill('jobs', 'job');
  const job = (await worker.get('jobs'))!;
  await service.queue('events');
  const drain = new AmqpDrain(world.broker.queues, scope, 10_000);
  for (const { connection } of [worker, service, sender]) connection.drain(drain);
  drain.windDown();
  return { world, worker, service, sender, job, drain };
}

for (const [scope, expected] of [
  ['broker', ['events', 'exclusive', 'auto']],
  ['node', ['exclusive', 'auto']],
] as const) {
  test(`only the queues that end with a stopping ${scope} keep delivering`, async () => {
    const { service, sender } = await start(scope);
    await service.queue('exclusive', { durable: true, exclusive: true });
    await service.queue('auto', { durable: true, autoDelete: true });
    const got: string[] = [];
    for (const name of ['jobs', 'events', 'exclusive', 'auto']) {
      await sender.fill(name, name);
      got.push(...(await service.consume(name)).got.map(({ body }) => body));
    }
    assert.deepEqual(got, expected);
  });
}

/** Begins a drain while a worker runs the first of two jobs of a queue that ends with it. */
async function startWithBacklog(scope: 'broker' | 'node') {
  const world = await MemoryAmqpBroker.start();
  const [worker, sender] = [world.connect(), world.connect()];
  await worker.queue('jobs', { autoDelete: true, arguments: new Map([['x-max-priority', { type: 'I', value: 2 }]]) });
  for (const body of ['running', 'waiting']) sender.send('', 'jobs', body, { priority: 1 });
  sender.channel.flush();
  await world.settle();
  worker.channel.setPrefetch(1, false);
  const jobs = await worker.consume('jobs');
  const drain = new AmqpDrain(world.broker.queues, scope, 10_000);
  for (const { connection } of [worker, sender]) connection.drain(drain);
  drain.postpone();
  ack(jobs.got[0]!);
  await world.settle();
  return { world, sender, jobs };
}

for (const scope of ['broker', 'node'] as const) {
  test(`a stopping ${scope} starts no job from a queue that has accepted nothing since`, async () => {
    const { world, jobs } = await startWithBacklog(scope);
    await world.advance(1000);
    assert.equal(jobs.bodies, 'running');
  });

  for (const priority of [0, 1]) {
    test(`a stopping ${scope} delivers a new message of priority ${priority} after the older ones`, async () => {
      const { world, sender, jobs } = await startWithBacklog(scope);
      // The second publisher is not draining, like one at another node.
      const publisher = priority === 0 ? sender : world.connect();
      publisher.send('', 'jobs', 'new', { priority });
      publisher.channel.flush();
      await world.settle();
      ack(jobs.got[1]!);
      await world.settle();
      assert.equal(jobs.bodies, 'running waiting new');
    });
  }
}

test('a queue that ends with the stop answers basic.get, and does not requeue a rejected message', async () => {
  const { service, sender } = await start();
  await sender.fill('events', 'a');
  nack(false, (await service.get('events'))!);
  assert.equal(await service.get('events'), undefined);
});

test('after the last job, a queue delivers its backlog, and only follow-ups are confirmed', async () => {
  const { world, worker, service, sender, job, drain } = await start();
  await worker.queue('results');
  service.channel.setPrefetch(1, false);
  const [events, results] = [await service.consume('events'), await worker.consume('results')];
  await sender.fill('events', 'a', 'b');
  ack(job);
  await world.advance(50);
  await sender.fill('events', 'late');
  await service.fill('results', 'result');
  for (const index of [0, 1]) {
    ack(events.got[index]!);
    await world.settle();
  }
  assert.deepEqual(
    [events.bodies, sender.confirmed, results.bodies, service.confirmed],
    ['a b', [1, 2], 'result', [1]],
  );
  drain.postpone();
  await sender.fill('events', 'c');
  assert.equal(events.bodies, 'a b c');
});

test('confirms end before the timeout of a drain, except for queues that survive or deliver at once', async () => {
  const { world, service, sender } = await start();
  await service.queue('replies');
  await service.consume('events');
  await service.consume('replies', { noAck: true });
  await world.advance(9000);
  for (const name of ['events', 'replies', 'jobs']) await sender.fill(name, 'late');
  assert.deepEqual([sender.confirmed, sender.refused], [[2, 3], []]);
});

test('a drain confirms no message for the SDK consumers of an in-memory queue', async () => {
  const { world, sender } = await start();
  world.broker.queues.named('/', 'events')!.queue.groupSet.ensure('billing', {});
  await sender.fill('events', 'event');
  assert.deepEqual(sender.confirmed, []);
});

test('a late publish is stored and confirmed if one of its queues survives', async () => {
  const { world, service, sender } = await start();
  await service.consume('events');
  await world.advance(9000);
  sender.send('', 'events', 'late', {
    headers: new Map([['CC', { type: 'A', value: [{ type: 'S', value: 'jobs' }] }]]),
  });
  await world.settle();
  assert.deepEqual([sender.confirmed, sender.count('jobs')], [[1], 1]);
});
