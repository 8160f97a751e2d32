import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, nothing, ordinal, type RawPeer, type Received } from '../../support/memory-dispatcher.js';

const KIB = 1024;

/** Sets up one stream with a fast subscriber and a slow subscriber whose receive window is 4 KiB. */
async function slowAndFast(overflow: string, outbox = '8KiB') {
  const world = await MemoryDispatcher.start(
    [{ code: 100, providers: 'dynamic', overflow: ['dropOldest', 'latest', 'disconnect', 'block'] }],
    { session: { outbox, receiveWindow: '64KiB' } },
  );
  const provider = await world.provider(100);
  const slow = await world.peer({ receiveWindow: 4 * KIB });
  slow.consuming = false;
  const fast = await world.peer();
  slow.request(100, 1, { overflow });
  fast.request(100, 1);
  await world.settle();
  const [request] = provider.take('REQUEST');
  return { world, provider, slow, fast, request: request! };
}

async function send(
  world: MemoryDispatcher,
  provider: RawPeer,
  request: Received,
  from: number,
  to: number,
  key?: (n: number) => string,
) {
  for (let n = from; n <= to; n++) {
    provider.respond(request, `${n}`.padEnd(960, '.'), key ? { key: key(n) } : {});
    await world.settle();
  }
}

const numbers = (received: Received[]) =>
  received.filter(({ type }) => type === 'RESPONSE').map(({ body }) => Number.parseInt(body, 10));
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);

test('dropOldest limits the outbox, reports the exact gap and does not affect a fast subscriber', async () => {
  const { world, provider, slow, fast, request } = await slowAndFast('dropOldest');
  await send(world, provider, request, 1, 40);
  const { outbox } = world.sessions[1]!;
  assert.ok(outbox.bytes <= 8 * KIB, `${outbox.bytes} bytes are buffered`);
  slow.resume();
  await world.settle();
  await send(world, provider, request, 41, 42);
  assert.deepEqual(numbers(fast.take()), range(1, 42));
  const got = slow.take();
  const gaps = got.filter(({ type }) => type === 'GAP').map(({ fields }) => fields);
  const delivered = numbers(got);
  assert.equal(gaps.length, 1);
  const [gap] = gaps;
  assert.deepEqual(
    [...delivered, ...range(ordinal(gap!.first), ordinal(gap!.last))].sort((a, b) => a - b),
    range(1, 42),
  );
  assert.equal(gap!.count, Number(gap!.last) - Number(gap!.first) + 1);
  const at = got.findIndex(({ type }) => type === 'GAP');
  assert.ok(
    got.slice(0, at).every(({ sequence }) => sequence < Number(gap!.first)),
    'the GAP arrives in sequence order',
  );
  assert.deepEqual(
    delivered,
    [...delivered].sort((a, b) => a - b),
  );
});

test('dropOldest does not corrupt buffered runs when later runs arrive', async () => {
  const { world, provider, slow, fast, request } = await slowAndFast('dropOldest', '100KiB');
  const lengths = [20, 33, 17, 20, 40, 25, 18, 20, 60, 30];
  const body = (n: number) => `${n}`.padEnd(960, String.fromCharCode(97 + (n % 26)));
  let sent = 0;
  const sendRuns = async () => {
    for (const length of lengths) {
      for (let left = length; left > 0; left--) provider.respond(request, body(++sent));
      await world.settle();
    }
  };
  const check = () => {
    const got = slow.take();
    const reported = got.flatMap(({ type, fields }) =>
      type === 'GAP' ? range(ordinal(fields.first), ordinal(fields.last)) : [],
    );
    const responses = got.filter(({ type }) => type === 'RESPONSE');
    for (const response of responses) assert.equal(response.body, body(ordinal(response.sequence)));
    assert.ok(reported.length > 0 && responses.length > 0);
    return [...reported, ...responses.map(({ sequence }) => ordinal(sequence))];
  };
  await sendRuns();
  await sendRuns();
  const { outbox } = world.sessions[1]!;
  assert.ok(outbox.bytes > 0 && outbox.bytes <= 100 * KIB, `${outbox.bytes} bytes are buffered`);
  slow.resume();
  await world.settle();
  slow.consuming = false;
  // The transport may still reference sent buffers, so buffering later runs must not overwrite them.
  await sendRuns();
  slow.resume();
  await world.settle();
  assert.deepEqual(
    check().sort((a, b) => a - b),
    range(1, sent),
  );
  assert.deepEqual(numbers(fast.take()), range(1, sent));
});

test('overflow "latest" buffers only the newest response per key, in sequence order', async () => {
  const { world, provider, slow, request } = await slowAndFast('latest');
  await send(world, provider, request, 1, 40, (n) => `k${n % 3}`);
  slow.resume();
  await world.settle();
  const delivered = numbers(slow.take());
  assert.deepEqual(delivered.slice(-3), [38, 39, 40]);
  assert.deepEqual(delivered.slice(0, -3), range(1, delivered.length - 3));
  assert.equal(world.dispatcher.core.counters.conflated, 40 - delivered.length);
});

test('overflow "disconnect" closes the slow session with SLOW_CONSUMER and does not affect other sessions', async () => {
  const { world, provider, slow, fast, request } = await slowAndFast('disconnect');
  await send(world, provider, request, 1, 40);
  assert.equal(slow.closed, 'SLOW_CONSUMER');
  assert.deepEqual(numbers(fast.take()), range(1, 40));
  assert.equal(world.sessions.length, 2);
});

test('overflow "block" withholds the provider\'s credit until the slow subscriber catches up, and loses nothing', async () => {
  const { world, provider, slow, fast, request } = await slowAndFast('block');
  let n = 0;
  while (provider.session.credit > 0) await send(world, provider, request, n + 1, ++n);
  // A node that forwards the stream holds one more receive window of responses.
  const forwarded = world.owner === world.dispatcher ? 0 : 64;
  assert.ok(n > 60 + forwarded && n < 90 + forwarded, `${n} responses fill the window`);
  slow.request(100, 9, { params: 'control messages pass' });
  await world.settle();
  assert.equal(provider.take('REQUEST').length, 1);
  slow.resume();
  await world.settle();
  assert.ok(provider.session.credit > 0);
  await send(world, provider, request, n + 1, n + 5);
  assert.deepEqual(numbers(slow.take()), range(1, n + 5));
  assert.deepEqual(numbers(fast.take()), range(1, n + 5));
});

test('overflow "block" returns the provider\'s credit when the blocking subscriber disconnects', async () => {
  const { world, provider, slow, request } = await slowAndFast('block');
  let n = 0;
  while (provider.session.credit > 0) await send(world, provider, request, n + 1, ++n);
  slow.link.cut();
  await world.settle();
  assert.ok(provider.session.credit > 32 * KIB);
});

test('overflow "block" stalls the provider indefinitely instead of dropping responses', async () => {
  const { world, provider, slow, request } = await slowAndFast('block');
  let n = 0;
  while (provider.session.credit > 0) await send(world, provider, request, n + 1, ++n);
  await world.advance(300_000);
  assert.ok(provider.session.credit <= 0);
  slow.resume();
  await world.settle();
  assert.ok(provider.session.credit > 0, 'the provider has credit again');
  const got = slow.take();
  assert.deepEqual(numbers(got), range(1, n));
  assert.equal(
    got.some(({ type }) => type === 'GAP'),
    false,
  );
});

test('cancelling a subscription discards only its own buffered responses', async () => {
  const { world, provider, slow, request } = await slowAndFast('dropOldest');
  slow.request(100, 2, { filter: 'key == "a"' });
  await world.settle();
  await send(world, provider, request, 1, 9, (n) => (n % 2 ? 'a' : 'b'));
  slow.cancel(1);
  await world.settle();
  slow.take();
  slow.resume();
  await world.settle();
  const got = slow.take();
  assert.ok(got.length > 0);
  assert.ok(got.every(({ body }) => Number.parseInt(body, 10) % 2 === 1));
  slow.cancel(2);
  await world.settle();
  assert.equal(world.dispatcher.core.filters.size, 0);
});

test("a response above one subscriber's size limit causes a gap only for that subscriber", async () => {
  const world = await MemoryDispatcher.start([{ code: 100, providers: 'dynamic' }]);
  const provider = await world.provider(100);
  const small = await world.peer({ maxMessage: 1000 });
  const large = await world.peer();
  for (const peer of [small, large]) peer.request(100, 1);
  await world.settle();
  const [request] = provider.take('REQUEST');
  for (const size of [10, 2000, 20]) provider.respond(request!, 'x'.repeat(size));
  await world.settle();
  assert.deepEqual(
    large.take('RESPONSE').map(({ body }) => body.length),
    [10, 2000, 20],
  );
  const got = small.take().filter(({ type }) => type === 'GAP' || type === 'RESPONSE');
  assert.deepEqual(
    got.map(({ type, body, fields }) => (type === 'GAP' ? [fields.first, fields.last].map(ordinal) : body.length)),
    [10, [2, 2], 20],
  );
});

test('a group delivers each response to the member with the least outstanding data', async () => {
  const world = await MemoryDispatcher.start([{ code: 100, providers: 'dynamic' }]);
  const provider = await world.provider(100);
  const window = { receiveWindow: 4 * KIB };
  const members = [await world.peer(window), await world.peer(window), await world.peer(window)];
  for (const member of members) member.request(100, 1, { returnHandler: 'group', group: 'g' });
  await world.settle();
  const [request] = provider.take('REQUEST');
  members[0]!.consuming = false;
  await send(world, provider, request!, 1, 30);
  const got = members.map((member) => numbers(member.take()));
  assert.deepEqual(
    got.flat().sort((a, b) => a - b),
    range(1, 30),
  );
  assert.ok(got[0]!.length < 3, 'a member that does not consume receives few responses');
  members[1]!.link.cut();
  await world.settle();
  await send(world, provider, request!, 31, 34);
  assert.deepEqual(numbers(members[2]!.take()), range(31, 34));
});

test('the return handler "latest" rate limits each key, delivers the newest value and flushes before END', async () => {
  const world = await MemoryDispatcher.start([{ code: 100, providers: 'dynamic' }]);
  const provider = await world.provider(100);
  const peer = await world.peer();
  peer.request(100, 1, { returnHandler: 'latest', rate: 10 });
  await world.settle();
  const [request] = provider.take('REQUEST');
  await send(world, provider, request!, 1, 9, (n) => (n % 2 ? 'a' : 'b'));
  assert.deepEqual(numbers(peer.take()), [1, 2]);
  await world.advance(101);
  assert.deepEqual(numbers(peer.take()).sort(), [8, 9]);
  await send(world, provider, request!, 10, 13, () => 'a');
  provider.end(request!);
  await world.settle();
  assert.deepEqual(
    peer.take().map(({ type, body }) => [type, Number.parseInt(body, 10) || 0]),
    [
      ['GAP', 0],
      ['RESPONSE', 13],
      ['END', 0],
    ],
  );
  assert.deepEqual(world.leftovers(), nothing);
});

for (const overflow of ['dropOldest', 'latest']) {
  test(`${overflow} keeps the outbox queue short for a subscriber that never reads`, async () => {
    const { world, provider, slow, request } = await slowAndFast(overflow);
    const { outbox } = world.sessions[1]!;
    await send(world, provider, request, 1, 1200, (n) => `key ${n}`);
    assert.ok(outbox.length < 600, `${outbox.length} entries`);
    slow.resume();
    await world.settle();
    const got = slow.take();
    const gaps = got.filter(({ type }) => type === 'GAP').map(({ fields }) => Number(fields.count));
    assert.equal(numbers(got).length + gaps.reduce((sum, count) => sum + count, 0), 1200);
    assert.deepEqual([outbox.length, outbox.bytes], [0, 0]);
  });
}

/** Sets up a slow subscriber with a 1 KiB receive window, and returns its outbox. */
async function exhausted(overflow: string, returnHandler = 'broadcast') {
  const made = await MemoryDispatcher.start(
    [
      {
        code: 100,
        providers: 'dynamic',
        overflow: ['dropOldest', 'latest', 'disconnect', 'block'],
        returnHandlers: ['broadcast', 'latest'],
        latestRate: 100,
      },
    ],
    { session: { outbox: '8KiB', receiveWindow: '64KiB' } },
  );
  const provider = await made.provider(100);
  const slow = await made.peer({ receiveWindow: 1 * KIB });
  slow.consuming = false;
  slow.request(100, 1, { overflow, returnHandler });
  await made.settle();
  const { outbox } = made.sessions[1]!;
  return { made, provider, slow, outbox, request: provider.take('REQUEST')[0]! };
}

test('overflow "latest" forgets a key once its response has been sent', async () => {
  const { made, provider, slow, outbox, request } = await exhausted('latest');
  for (let n = 1; n <= 500; n++) {
    provider.respond(request, `${n}`.padEnd(400, '.'), { key: `key ${n}` });
    await made.settle();
    // Return only enough credit for one response, so that the outbox never empties.
    if (n > 8) slow.session.consume(400);
    await made.settle();
  }
  assert.ok(outbox.waiting);
  assert.ok(outbox.latestKeys <= 40, `${outbox.latestKeys} keys`);
});

test('reports an oversized response as a gap immediately, even if no response follows', async () => {
  const made = await MemoryDispatcher.start([{ code: 100, providers: 'dynamic' }]);
  const provider = await made.provider(100);
  const small = await made.peer({ maxMessage: 500 });
  small.request(100, 1);
  await made.settle();
  provider.respond(provider.take('REQUEST')[0]!, 'x'.repeat(1000));
  await made.settle();
  assert.deepEqual(
    small.take('GAP').map(({ fields }) => [fields.count, ordinal(fields.first), ordinal(fields.last)]),
    [[1, 1, 1]],
  );
});

test('overflow "block" disconnects a subscriber whose outbox is filled by a return handler\'s timer', async () => {
  const { made, provider, slow, outbox, request } = await exhausted('block', 'latest');
  let most = 0;
  for (let n = 1; n <= 400 && slow.closed === undefined; n++) {
    if (provider.session.credit > 0) provider.respond(request, `${n}`.padEnd(400, '.'), { key: 'one' });
    await made.advance(3);
    most = Math.max(most, outbox.bytes);
  }
  // The provider's window limits the responses that hold its credit, and the outbox limit applies to the rest.
  assert.ok(most <= (64 + 8 + 1) * KIB, `${most} bytes were buffered`);
  assert.equal(slow.closed, 'SLOW_CONSUMER');
});

test("cancelling all subscriptions empties a full outbox and returns the provider's credit", async () => {
  const { made, provider, slow, outbox } = await exhausted('block');
  const requests = 80;
  for (let n = 2; n <= requests; n++) slow.request(100, n, { overflow: 'block', params: n });
  await made.settle();
  for (let batch = provider.take('REQUEST'); batch.length > 0; batch = provider.take('REQUEST')) {
    for (const each of batch) if (provider.session.credit > 0) provider.respond(each, 'x');
    await made.settle();
  }
  assert.ok(outbox.bytes > 0);
  for (let n = 1; n <= requests; n++) slow.cancel(n);
  await made.settle();
  assert.equal(outbox.bytes, 0);
  assert.deepEqual(made.leftovers(), nothing);
  assert.equal(provider.session.outstanding < 16 * KIB, true, 'the provider has its credit back');
});

test('a group stops choosing a member that is about to be disconnected as a slow consumer', async () => {
  const made = await MemoryDispatcher.start(
    [{ code: 100, providers: 'dynamic', overflow: ['disconnect', 'dropOldest'], returnHandlers: ['group'] }],
    { session: { outbox: '1KiB' } },
  );
  const provider = await made.provider(100);
  const slow = await made.peer({ receiveWindow: 1 * KIB });
  slow.consuming = false;
  slow.request(100, 1, { group: 'g', overflow: 'disconnect' });
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.respond(request!, 'x'.repeat(2 * KIB));
  await made.settle();
  const steady = await made.peer({ receiveWindow: 16 * KIB });
  steady.consuming = false;
  steady.request(100, 1, { group: 'g', overflow: 'dropOldest' });
  await made.settle();
  provider.respond(request!, 'x'.repeat(10 * KIB));
  await made.settle();
  assert.equal(steady.take('RESPONSE').length, 1);
  for (let n = 1; n <= 10; n++) provider.respond(request!, `${n}`.padEnd(300, '.'));
  await made.settle();
  assert.equal(slow.closed, 'SLOW_CONSUMER');
  // Responses 1 to 3 were buffered for the slow member and lost with it. Response 4 exceeded its outbox limit.
  assert.deepEqual(numbers(steady.take()), range(5, 10));
});
