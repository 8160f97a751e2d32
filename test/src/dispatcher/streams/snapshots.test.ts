import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag } from '@trunkline/proto/internal';
import { MemoryDispatcher, ordinal, type RawPeer, type Received } from '../../support/memory-dispatcher.js';

const KIB = 1024;
const BOTH = Flag.SNAPSHOT | Flag.SNAPSHOT_END;
const isEnd = ({ flags }: Received) => (flags & Flag.SNAPSHOT_END) !== 0;
const bodies = (received: readonly Received[]) => received.map(({ body }) => body.trim());
const range = (count: number) => Array.from({ length: count }, (_, index) => `${index}`);

interface Stage {
  readonly made: MemoryDispatcher;
  readonly provider: RawPeer;
  readonly request: Received;
  /** Sends a response with the given key and value, padded to `size` bytes. */
  set(key: string | number, value: string, size?: number): Promise<void>;
}

/** Sets up a `lastPerKey` stream with one subscriber that consumes all responses. */
async function stage(service: object = {}, session: object = {}, more: object = {}): Promise<Stage> {
  const made = await MemoryDispatcher.start([{ code: 100, keep: 'lastPerKey', ...service }], { session, ...more });
  const provider = await made.provider(100);
  const first = await made.peer();
  first.request(100, 1);
  await made.settle();
  const request = provider.take('REQUEST')[0]!;
  const set = async (key: string | number, value: string, size = 0) => {
    provider.respond(request, value.padEnd(size), { key: `${key}` });
    await made.settle();
  };
  return { made, provider, request, set };
}

/** Connects a peer that returns no credit until `resume` is called. */
async function slowPeer({ made }: Stage, receiveWindow = 4 * KIB): Promise<RawPeer> {
  const peer = await made.peer({ receiveWindow });
  peer.consuming = false;
  return peer;
}

for (const overflow of ['dropOldest', 'latest', 'disconnect', 'block']) {
  test(`${overflow}: a snapshot much larger than the outbox is delivered in full without using outbox space`, async () => {
    const all = ['dropOldest', 'latest', 'disconnect', 'block'];
    const made = await stage({ overflow: all }, { outbox: '8KiB' });
    for (let n = 0; n < 200; n++) await made.set(n, `${n}`, KIB);
    const slow = await slowPeer(made);
    slow.request(100, 1, { overflow });
    await made.made.settle();
    const { outbox } = made.made.sessions.at(-1)!;
    assert.deepEqual([outbox.bytes, outbox.waiting], [0, true]);
    slow.resume();
    await made.made.settle();
    const got = slow.take('RESPONSE');
    assert.deepEqual(bodies(got), [...range(200), '']);
    assert.deepEqual(
      got.map(({ flags }) => flags),
      [...range(200).map(() => Flag.SNAPSHOT), BOTH],
    );
    assert.equal(slow.take('GAP').length, 0);
    assert.equal(outbox.waiting, false);
  });
}

test('a snapshot has the values from the time of joining, and later updates follow SNAPSHOT_END', async () => {
  const made = await stage();
  for (let n = 0; n < 20; n++) await made.set(n, `old ${n}`, KIB);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  await made.made.settle();
  for (let n = 0; n < 20; n++) await made.set(n, `new ${n}`);
  await made.set(0, 'newest 0');
  slow.resume();
  await made.made.settle();
  const got = slow.take('RESPONSE');
  const end = got.findIndex(isEnd);
  assert.deepEqual(
    bodies(got.slice(0, end)),
    range(20).map((n) => `old ${n}`),
  );
  assert.deepEqual(bodies(got.slice(end + 1)), [...range(20).map((n) => `new ${n}`), 'newest 0']);
  const [stream] = made.made.dispatcher.registry.allStreams();
  assert.equal(stream!.history!.heldBytes, 0, 'replaced responses are released');
});

test('overflow drops only the live responses queued after a snapshot', async () => {
  const made = await stage({}, { outbox: '8KiB' });
  for (let n = 0; n < 50; n++) await made.set(n, `${n}`, KIB);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  await made.made.settle();
  for (let n = 0; n < 20; n++) await made.set('live', `${n}`, KIB);
  slow.resume();
  await made.made.settle();
  const got = slow.take();
  const end = got.findIndex(isEnd);
  assert.deepEqual(bodies(got.slice(0, end).filter(({ type }) => type === 'RESPONSE')), range(50));
  const [gap, ...live] = got.slice(end + 1);
  const { count, first, last } = gap!.fields;
  assert.deepEqual([gap!.type, count, ordinal(first)], ['GAP', ordinal(last) - 50, 51]);
  assert.deepEqual(bodies(live), range(20).slice(Number(count)));
});

test('a large snapshot delays neither other streams nor small snapshots in the same session', async () => {
  const made = await stage({ code: '100-102' });
  const { provider } = made;
  for (let n = 0; n < 400; n++) await made.set(n, `${n}`, KIB);
  const slow = await slowPeer(made, 64 * KIB);
  provider.offer(101, 102);
  slow.request(101, 1);
  await made.made.settle();
  const other = provider.take('REQUEST')[0]!;
  provider.answer(other);
  slow.request(100, 2);
  await made.made.settle();
  provider.respond(other, 'live');
  slow.request(102, 3);
  await made.made.settle();
  const third = provider.take('REQUEST')[0]!;
  provider.respond(third, 'small');
  await made.made.settle();
  slow.take();
  slow.resume();
  slow.consuming = false;
  await made.made.settle();
  const got = bodies(slow.take('RESPONSE'));
  assert.ok(got.includes('live') && got.includes('small'), `among ${got.length}`);
  assert.ok(!got.includes('399'), 'the large snapshot is still in progress');
});

test('thousands of pending small snapshots do not disconnect the session', async () => {
  const made = await MemoryDispatcher.start([{ code: 100, keep: 'last' }], { session: { outbox: '8KiB' } });
  const provider = await made.provider(100);
  const first = await made.peer();
  const count = 2000;
  for (let n = 1; n <= count; n++) first.request(100, n, { params: n });
  await made.advance(100);
  const requests = provider.take('REQUEST');
  while (requests.length < count) {
    for (const request of requests.slice(-8192)) if (request.body === '') provider.respond(request, 'x'.repeat(60));
    await made.advance(100);
    const more = provider.take('REQUEST');
    if (more.length === 0) break;
    requests.push(...more);
  }
  for (const request of requests) provider.respond(request, 'value'.padEnd(60));
  await made.settle();
  const slow = await made.peer({ receiveWindow: 4 * KIB });
  slow.consuming = false;
  for (let n = 1; n <= count; n++) slow.request(100, n, { params: n });
  await made.settle();
  assert.equal(slow.take('ACCEPTED').length, count, 'ACCEPTED needs no credit');
  provider.session.close();
  await made.settle();
  slow.resume();
  await made.settle();
  assert.equal(slow.closed, undefined);
  assert.equal(slow.take('RESPONSE').filter(isEnd).length, count);
  assert.equal(slow.take('STATUS').filter(({ fields }) => fields.state === 'stale').length, count);
});

test('two identical requests of one session get their snapshots sequentially', async () => {
  const made = await stage();
  for (let n = 0; n < 10; n++) await made.set(n, `${n}`, KIB);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  slow.request(100, 2);
  await made.made.settle();
  await made.set('live', 'live');
  slow.resume();
  await made.made.settle();
  const got = slow.take();
  const order = got.filter((each) => each.type === 'ACCEPTED' || isEnd(each) || each.body === 'live');
  assert.deepEqual(
    order.map(({ type, flags }) => (flags === 0 ? type : 'end')),
    ['ACCEPTED', 'end', 'ACCEPTED', 'end', 'RESPONSE'],
  );
  assert.equal(got.filter(({ flags }) => flags === Flag.SNAPSHOT).length, 20);
});

test('a snapshot that matches no response ends immediately, even without credit', async () => {
  const made = await stage();
  for (let n = 0; n < 600; n++) await made.set(n, `${n}`);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  slow.request(100, 2, { filter: "key == 'none'" });
  await made.made.settle();
  const { line } = slow.received.findLast(({ type }) => type === 'ACCEPTED')!;
  assert.deepEqual(
    slow
      .take('RESPONSE')
      .filter((each) => each.line === line)
      .map(({ flags }) => flags),
    [BOTH],
  );
});

test('maxKept limits the responses held for slow snapshot readers, and the oldest reader gets a gap', async () => {
  const made = await stage({ limits: { maxKept: '40KiB' } });
  for (let n = 0; n < 20; n++) await made.set(n, `old ${n}`, KIB);
  const readers: RawPeer[] = [];
  for (let round = 0; round < 4; round++) {
    const slow = await slowPeer(made);
    slow.request(100, 1);
    readers.push(slow);
    await made.made.settle();
    for (let n = 0; n < 20; n++) await made.set(n, `${round} ${n}`, KIB);
    const [stream] = made.made.dispatcher.registry.allStreams();
    assert.ok(stream!.history!.heldBytes <= 40 * KIB, `${stream!.history!.heldBytes} bytes are held`);
  }
  for (const slow of readers) slow.resume();
  await made.made.settle();
  const [early, late] = [readers[0]!.take(), readers[3]!.take()];
  assert.deepEqual(
    early.filter(({ type }) => type === 'GAP').map(({ fields }) => [fields.count, fields.reason]),
    [[0, 'history']],
  );
  assert.equal(early.filter(isEnd).length, 1);
  assert.equal(bodies(early).at(-1), '3 19', 'the replacing responses arrive as live responses');
  assert.equal(late.filter(({ flags }) => flags === Flag.SNAPSHOT).length, 20);
  assert.equal(late.filter(({ type }) => type === 'GAP').length, 0);
});

test('releases the held responses when a session closes during a snapshot', async () => {
  const made = await stage();
  for (let n = 0; n < 20; n++) await made.set(n, 'old', KIB);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  await made.made.settle();
  for (let n = 0; n < 20; n++) await made.set(n, 'new', KIB);
  const { history } = [...made.made.dispatcher.registry.allStreams()][0]!;
  assert.ok(history!.heldBytes > 0);
  slow.session.close();
  await made.made.settle();
  assert.equal(history!.heldBytes, 0);
});

test('shutdown waits for snapshots in progress', async () => {
  const made = await stage({}, {}, { drain: '5s' });
  for (let n = 0; n < 50; n++) await made.set(n, `${n}`, KIB);
  const slow = await slowPeer(made);
  slow.request(100, 1);
  await made.made.settle();
  const stopping = made.made.dispatcher.stop();
  await made.made.advance(100);
  made.provider.reconnect();
  // Wait longer than the drain would wait for a subscriber that has received all its data.
  await made.made.advance(3000);
  assert.equal(slow.closed, undefined);
  slow.resume();
  await made.made.advance(3000);
  assert.deepEqual(bodies(slow.take('RESPONSE')), [...range(50), '']);
  assert.deepEqual([slow.closed, (await stopping).undeliveredBytes], ['SHUTTING_DOWN', 0]);
});

test('evicted keys cause a gap for late subscribers and are counted for operators', async () => {
  const made = await stage({ keep: { lastPerKey: 10 } });
  const join = async () => {
    const peer = await made.made.peer();
    peer.request(100, 1);
    await made.made.settle();
    return peer
      .take()
      .map(({ type, fields, flags }) => (type === 'GAP' ? `GAP ${fields.count} ${fields.reason}` : `${type} ${flags}`));
  };
  for (let n = 0; n < 10; n++) await made.set(n, 'a');
  assert.equal((await join()).filter((each) => each.startsWith('GAP')).length, 0);
  for (let n = 10; n < 13; n++) await made.set(n, 'a');
  assert.deepEqual((await join()).slice(0, 2), ['ACCEPTED 0', 'GAP 0 history']);
  const { core, registry } = made.made.dispatcher;
  assert.deepEqual([core.counters.forgottenKeys, registry.service(100)!.totals.forgottenKeys], [3, 3]);
});
