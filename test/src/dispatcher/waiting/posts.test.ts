import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemoryCluster } from '../../support/memory-cluster.js';
import { NODE_SCHEME } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';
import { pushed } from '../../support/pushed.js';
import { CAPACITY, numbered, poster, SIZE, slowDisk, slowLinks, startCluster } from './bottlenecks.js';
import { overload, pause } from './load.js';

const PLACES = ['disk', 'link to a home', 'link to an owner'] as const;
const upTo = (count: number): number[] => [...Array(count).keys()];
/** Time within which this many messages pass the bottleneck, in ms. */
const timeFor = (count: number): number => (count * 1000) / CAPACITY + 1000;

/** A `maxLinkDelay` with which a link keeps as long a backlog as a disk does, in ms. */
const PATIENT = 300_000;

async function start(place: (typeof PLACES)[number], more: object = {}, maxLinkDelay?: number) {
  const isPushed = place === 'link to an owner';
  const services = [isPushed ? { code: 1, ...pushed } : { code: 1, kind: 'queue' }];
  const options = { dataDirectory: '/data', ...more };
  const system = await (place === 'disk'
    ? MemorySystem.start(services, options)
    : startCluster(services, options, maxLinkDelay));
  const { server } = system;
  const { runtime, dispatcher, nodeNetwork } = server as MemoryCluster;
  const received: number[] = [];
  const receive = (message: { text(): string }) => void received.push(Number.parseInt(message.text(), 10));
  const read = () => system.client().consume(1, { group: 'all' }, receive);
  const reader = isPushed ? system.client().subscribe(1, {}, receive) : read();
  await runtime.advance(100);
  if (place === 'disk') slowDisk(server);
  else slowLinks(runtime, nodeNetwork!, `${NODE_SCHEME}owner`);
  const send = poster(dispatcher);
  const post = (number: number, signal?: AbortSignal, query = 'timeout=5m') =>
    send(`${isPushed ? '/services/1/publish' : '/queues/1'}?${query}`, numbered(number), signal);
  const postAndLeave = (number: number, after: number) => {
    const abort = new AbortController();
    void pause(runtime, after).then(() => abort.abort());
    return post(number, abort.signal).catch(() => {});
  };
  /** Posts at three times the capacity. Returns the pending replies. */
  const burst = async (count: number, each: (number: number) => Promise<unknown>) => {
    const replies: Promise<unknown>[] = [];
    for (const number of upTo(count)) {
      replies.push(each(number));
      await runtime.advance(1000 / (3 * CAPACITY));
    }
    return replies;
  };
  return { server, runtime, received, reader, read, post, postAndLeave, burst };
}

for (const place of PLACES) {
  test(`posts whose clients disconnect pass a slow ${place} in order`, async () => {
    const { runtime, received, postAndLeave, burst } = await start(place, {}, PATIENT);
    await burst(30, (number) => postAndLeave(number, number < 20 ? 3000 : 200));
    await runtime.advance(timeFor(30));
    assert.deepEqual(received, upTo(30));
  });

  test(`a client that limits its posts in progress is confirmed at the capacity of a slow ${place}`, async () => {
    const { runtime, received, post } = await start(place);
    let next = 0;
    const workers = upTo(8).map(async () => {
      while (next < 40) await post(next++);
    });
    await runtime.advance(timeFor(40));
    assert.equal(received.length, 40);
    await Promise.all(workers);
  });
}

for (const place of PLACES) {
  test(`a graceful stop completes the posts that wait for a slow ${place}`, async () => {
    const { server, runtime, post, burst } = await start(place);
    const replies = Promise.allSettled(await burst(9, post));
    const stopping = server.dispatcher.stop();
    await runtime.advance(timeFor(9));
    assert.deepEqual(
      (await replies).filter(({ status }) => status === 'rejected'),
      [],
    );
    await stopping;
  });
}

test('a forwarded post that outlasts the drain fails with the advice to retry', async () => {
  const { server, runtime, post, burst } = await start('link to a home', { drain: '500ms' });
  const replies = Promise.allSettled(await burst(24, post));
  let hasStopped = false;
  void server.dispatcher.stop().then(() => {
    hasStopped = true;
  });
  // A cluster node can wait for `drain` three times, which is less than the backlog of 16 posts needs.
  await runtime.advance(1500);
  assert.ok(hasStopped);
  const errors = (await replies).flatMap((reply) => (reply.status === 'rejected' ? [reply.reason.message] : []));
  assert.ok(errors.length > 0);
  for (const error of errors) assert.match(error, /"SHUTTING_DOWN".*may have been stored, so retry with the same id/);
});

test('a post that times out behind a slow disk keeps its place', async (t) => {
  const { runtime, received, post, burst } = await start('disk');
  // The timeout of a queue post is a real timer, which does not keep the process alive.
  const alive = setInterval(() => {}, 1000);
  t.after(() => clearInterval(alive));
  await burst(30, post);
  await Promise.all([assert.rejects(post(30, undefined, 'timeout=50ms'), /TIMEOUT.*may have/), runtime.advance(60)]);
  await Promise.all([post(31), runtime.advance(timeFor(32))]);
  assert.deepEqual(received, upTo(32));
});

test('a push that times out behind a slow link to an owner is refused, and not delivered', async () => {
  const { runtime, received, post, burst } = await start('link to an owner', {}, PATIENT);
  await burst(30, post);
  const refused = assert.rejects(post(-1, undefined, 'timeout=50ms'), /LIMIT_EXCEEDED.*nothing was sent/);
  await Promise.all([refused, runtime.advance(60)]);
  await Promise.all([post(30), runtime.advance(timeFor(31))]);
  assert.deepEqual(received, upTo(31));
});

for (const place of ['link to a home', 'link to an owner'] as const) {
  test(`by default, an overloaded ${place} refuses the excess, and passes exactly the other posts`, async () => {
    const { runtime, received, post, burst } = await start(place);
    const confirmed: number[] = [];
    const replies = await burst(90, (number) =>
      post(number).then(
        () => confirmed.push(number),
        ({ message }) => assert.match(message, /LIMIT_EXCEEDED.*maxLinkDelay/),
      ),
    );
    await runtime.advance(4000);
    await Promise.all(replies);
    assert.deepEqual(received, confirmed);
    assert.ok(confirmed.length >= 30 && confirmed.length < 45, `${confirmed.length} posts were confirmed`);
  });
}

for (const place of ['disk', 'link to an owner'] as const) {
  test(`patient posts amid impatient ones pass a slow ${place} in order, without an error`, async () => {
    const { runtime, received, post, postAndLeave, burst } = await start(place, {}, PATIENT);
    const replies = await burst(120, (number) => (number % 10 === 0 ? post(number) : postAndLeave(number, 3000)));
    await runtime.advance(timeFor(120));
    await Promise.all(replies);
    assert.deepEqual(received, upTo(120));
  });

  test(`an overloaded ${place} passes distinct posts at its capacity, and drains its backlog`, async (t) => {
    const { runtime, received, post } = await start(place, {}, PATIENT);
    const began = runtime.time;
    // Only queues can deduplicate retries.
    const tries = place === 'disk' ? 3 : 1;
    const offered = new Set<number>();
    const attempt = (number: number, signal: AbortSignal) => {
      offered.add(number);
      return post(number, signal, tries > 1 ? `timeout=5m&id=${number}` : undefined);
    };
    await overload(t, runtime, { capacity: CAPACITY, phase: 10_000, tries, attempt });
    await runtime.advance(began + timeFor(offered.size) - runtime.time);
    assert.deepEqual(received, [...offered]);
    await Promise.all([post(offered.size), runtime.advance(timeFor(1))]);
  });
}

test('a graceful shutdown stores the posts whose clients have left', async () => {
  const { server, runtime, received, reader, read, postAndLeave, burst } = await start('disk');
  void reader.close();
  await burst(40, (number) => postAndLeave(number, number < 20 ? 3000 : 200));
  await Promise.all([server.dispatcher.stop(), runtime.advance(timeFor(40))]);
  await Promise.all([server.restart(), runtime.advance(1000)]);
  read();
  await runtime.advance(5000);
  assert.deepEqual(received, upTo(40));
});

test('pushed events beyond the limit of the backlog are refused and reported, until it drains', async (t) => {
  const { server, runtime, received, post, postAndLeave } = await start('link to an owner');
  const { memory, failures } = server.dispatcher.core;
  // One event is in transit, and the others fill an eighth of this limit.
  t.mock.method(memory, 'share', (fraction: number) => fraction * 8 * 15 * SIZE);
  for (const number of upTo(16)) await Promise.all([postAndLeave(number, 5), runtime.advance(10)]);
  const refused = assert.rejects(post(-1), /LIMIT_EXCEEDED.*memory.limit; nothing was sent/);
  await Promise.all([refused, runtime.advance(10)]);
  assert.match(failures.all().find(({ name }) => name === 'limit')!.detail, /share of memory.limit/);
  await runtime.advance(timeFor(16));
  await Promise.all([post(16), runtime.advance(timeFor(1))]);
  assert.deepEqual(received, upTo(17));
});
