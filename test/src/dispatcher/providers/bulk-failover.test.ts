import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { BulkTaskQueue } from '../../../../dispatcher/dist/core/bulk-task-queue.js';
import { configure, MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';

/** Simulated processing time per stream, in ms. Ten streams fit in one time slice. */
const COST = 2;
const STREAMS = 100;
const MASS = STREAMS * COST;
const services = [
  { code: 100, probeAfter: '1h', resendAfter: '1h', resendCap: '1h' },
  { code: 200, probeAfter: '1h' },
];

/** Starts a dispatcher with many streams at one provider, and makes each item of a bulk task take `COST` ms. */
async function busyDispatcher(node: 'owner' | 'dispatcher', more: object = {}) {
  const dispatching = await MemoryDispatcher.start([{ ...services[0], ...more }, services[1]!]);
  const provider = await dispatching.provider(100);
  const subscriber = await dispatching.peer();
  await subscribeToAll(dispatching, subscriber, provider);
  const { bulkTasks } = dispatching[node].core;
  const each = bulkTasks.each.bind(bulkTasks);
  const slow: BulkTaskQueue['each'] = (items, run) =>
    each(items, (item) => {
      dispatching.runtime.time += COST;
      run(item);
    });
  bulkTasks.each = slow;
  return { dispatching, provider, subscriber, bulkTasks };
}

async function subscribeToAll(dispatching: MemoryDispatcher, subscriber: RawPeer, provider: RawPeer): Promise<void> {
  for (let index = 1; index <= STREAMS; index++) subscriber.request(100, index, { params: index });
  await answerAll(dispatching, provider);
  assert.equal(subscriber.take('ACCEPTED').length, STREAMS);
}

/** Answers all requests to the provider and returns their number. */
async function answerAll(dispatching: MemoryDispatcher, provider: RawPeer): Promise<number> {
  let count = 0;
  for (;;) {
    await dispatching.settle();
    const requests = provider.take('REQUEST');
    if (requests.length === 0) return count;
    for (const request of requests) provider.answer(request);
    count += requests.length;
  }
}

test('answers other requests while processing the loss of a provider with many streams', async () => {
  const { dispatching, provider, subscriber, bulkTasks } = await busyDispatcher('owner');
  const other = await dispatching.peer();
  const began = dispatching.runtime.time;
  provider.session.close();
  await dispatching.settle();
  assert.ok(dispatching.runtime.time - began < MASS / 2, 'the remaining streams are processed in later time slices');
  assert.ok(bulkTasks.behind);
  other.request(7, 1);
  await dispatching.settle();
  assert.equal(other.take('REFUSED').length, 1);
  await dispatching.advance(2 * MASS);
  assert.deepEqual(
    subscriber.take('STATUS').map(({ fields }) => fields.state),
    new Array(STREAMS).fill('stale'),
  );
});

test('a provider that connects during a bulk failover takes over all streams', async () => {
  const { dispatching, provider, subscriber } = await busyDispatcher('owner');
  provider.session.close();
  await dispatching.settle();
  const next = await dispatching.provider(100);
  await dispatching.advance(2 * MASS);
  assert.equal(await answerAll(dispatching, next), STREAMS);
  assert.equal(subscriber.take('STATUS').filter(({ fields }) => fields.state === 'live').length, STREAMS);
  next.session.close();
  const last = await dispatching.provider(100);
  await dispatching.advance(4 * MASS);
  assert.equal(
    await answerAll(dispatching, last),
    STREAMS,
    'the streams also fail over if the next provider disconnects midway',
  );
});

test('resubscribes all streams when a code is offered again while its withdrawal is being processed', async () => {
  const { dispatching, provider } = await busyDispatcher('owner');
  provider.withdraw(100);
  await dispatching.settle();
  provider.offer(100);
  await dispatching.advance(4 * MASS);
  assert.equal(await answerAll(dispatching, provider), STREAMS);
});

test('handles requests and cancels normally during a bulk failover', async () => {
  const { dispatching, provider, subscriber } = await busyDispatcher('owner');
  provider.session.close();
  await dispatching.settle();
  subscriber.cancel(STREAMS);
  subscriber.cancel(1);
  subscriber.request(100, STREAMS + 1, { params: STREAMS - 1 });
  const next = await dispatching.provider(100);
  await dispatching.advance(2 * MASS);
  assert.equal(await answerAll(dispatching, next), STREAMS - 2);
  for (let index = 2; index <= STREAMS + 1; index++) subscriber.cancel(index);
  await dispatching.advance(2 * MASS);
  assert.deepEqual(dispatching.leftovers(), nothing);
});

test('closes a session with many subscriptions in time slices, and frees its capacity for the next session', async () => {
  const { dispatching, provider, subscriber, bulkTasks } = await busyDispatcher('dispatcher', {
    limits: { maxSubscribers: STREAMS, maxStreams: STREAMS },
  });
  subscriber.session.close();
  await dispatching.settle();
  assert.ok(bulkTasks.behind);
  const next = await dispatching.peer();
  for (let index = 1; index <= STREAMS; index++) next.request(100, index, { params: `other ${index}` });
  await dispatching.advance(4 * MASS);
  await answerAll(dispatching, provider);
  assert.equal(
    next.take('ACCEPTED').length,
    STREAMS,
    'subscriptions of a closed session do not count against the limits',
  );
  next.session.close();
  await dispatching.advance(4 * MASS);
  assert.deepEqual(dispatching.leftovers(), nothing);
});

test('a group ignores members whose session has closed', async () => {
  const { dispatching, provider, subscriber } = await busyDispatcher('dispatcher', {
    keep: 'last',
    returnHandlers: ['broadcast', 'group'],
  });
  const group = { params: 'shared', returnHandler: 'group', group: 'g' };
  subscriber.request(100, STREAMS + 1, group);
  await dispatching.settle();
  const [shared] = provider.take('REQUEST');
  provider.respond(shared!, 'kept');
  await dispatching.settle();
  subscriber.session.close();
  await dispatching.settle();
  const next = await dispatching.peer();
  next.request(100, 1, group);
  await dispatching.settle();
  provider.respond(shared!, 'a');
  provider.respond(shared!, 'b');
  await dispatching.settle();
  assert.deepEqual(
    next.take('RESPONSE').map(({ body }) => body),
    ['kept', '', 'a', 'b'],
  );
});

test('applies a reload to many streams in time slices, and completes the report afterwards', async () => {
  const { dispatching, subscriber, bulkTasks } = await busyDispatcher('dispatcher');
  const report = dispatching.reload(configure([services[1]!]));
  assert.ok(bulkTasks.behind);
  subscriber.request(100, STREAMS + 1, { params: STREAMS });
  const settled = bulkTasks.settled();
  await dispatching.advance(2 * MASS);
  await settled;
  assert.equal(report.ended, STREAMS);
  assert.equal(subscriber.take('END').length, STREAMS);
  assert.equal(subscriber.take('REFUSED').length, 1);
});

test('shutdown during a bulk task leaks no state', async () => {
  const { dispatching, provider, subscriber } = await busyDispatcher('dispatcher', { linger: '1m' });
  provider.session.close();
  subscriber.session.close();
  await dispatching.settle();
  const stopped = dispatching.dispatcher.stop();
  await dispatching.advance(4 * MASS);
  await stopped;
  assert.deepEqual(dispatching.leftovers(), nothing);
  assert.equal(dispatching.runtime.timers.size, 0);
});
