import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag } from '@trunkline/proto/internal';
import type { Received } from '../../support/memory-dispatcher.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';

const types = (received: readonly Received[]) => received.map(({ type }) => type);
const numbers = (received: readonly Received[]) =>
  received.filter(({ type, body }) => type === 'RESPONSE' && body !== '').map(({ body }) => Number.parseInt(body, 10));

test("rule 9: a rate-limited response that is in a new subscriber's snapshot is not delivered to it twice", async () => {
  const made = await MemoryDispatcher.start([{ code: 100, keep: 'last', returnHandlers: ['latest'] }]);
  const provider = await made.provider(100);
  const first = await made.peer();
  first.request(100, 1, { rate: 1 });
  await made.settle();
  const [request] = provider.take('REQUEST');
  provider.respond(request!, '1');
  provider.respond(request!, '2');
  await made.settle();
  const late = await made.peer();
  late.request(100, 1, { rate: 1 });
  await made.advance(1500);
  provider.respond(request!, '3');
  await made.advance(1500);
  assert.deepEqual(numbers(first.take()), [1, 2, 3]);
  assert.deepEqual(numbers(late.take()), [2, 3]);
});

test('a snapshot larger than the outbox does not disconnect the subscriber under any overflow policy', async () => {
  for (const overflow of ['disconnect', 'block']) {
    const made = await MemoryDispatcher.start(
      [{ code: 100, keep: { ring: 40 }, overflow: ['dropOldest', 'disconnect', 'block'] }],
      { session: { outbox: '8KiB' } },
    );
    const provider = await made.provider(100);
    const first = await made.peer();
    first.request(100, 1);
    await made.settle();
    const [request] = provider.take('REQUEST');
    for (let n = 1; n <= 40; n++) provider.respond(request!, `${n}`.padEnd(960, '.'));
    await made.settle();
    const slow = await made.peer({ receiveWindow: 4096 });
    slow.consuming = false;
    slow.request(100, 1, { overflow });
    await made.settle();
    slow.resume();
    await made.settle();
    assert.equal(slow.closed, undefined, overflow);
    assert.equal(numbers(slow.received).length, 40, overflow);
    assert.equal(slow.received.at(-1)!.flags & Flag.SNAPSHOT_END, Flag.SNAPSHOT_END, overflow);
  }
});

test('a GAP never precedes the ACCEPTED that announces its line ID', async () => {
  const service = { overflow: ['dropOldest', 'block'] };
  const made = await MemoryDispatcher.start(
    [
      { code: 100, ...service },
      { code: 101, ...service },
    ],
    { session: { outbox: '8KiB' } },
  );
  const provider = await made.provider(100, 101);
  const slow = await made.peer({ receiveWindow: 4096 });
  slow.consuming = false;
  slow.request(100, 1, { overflow: 'block' });
  await made.settle();
  const [blocking] = provider.take('REQUEST');
  for (let n = 1; n <= 20; n++) {
    provider.respond(blocking!, `${n}`.padEnd(960, '.'));
    await made.settle();
  }
  slow.request(101, 2);
  await made.settle();
  const [dropping] = provider.take('REQUEST');
  for (let n = 1; n <= 3; n++) provider.respond(dropping!, `${n}`);
  await made.settle();
  slow.resume();
  await made.settle();
  assert.deepEqual(types(slow.received.filter(({ code }) => code === 101)), ['ACCEPTED', 'GAP', 'POSITION']);
  assert.equal(slow.take('GAP')[0]!.fields.count, 3);
});
