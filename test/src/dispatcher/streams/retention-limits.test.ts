import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Flag } from '@trunkline/proto/internal';
import { acceptance, configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';

const service = (more: object) => ({ code: 100, name: 'test', providers: 'dynamic', ...more });
const KIB = 1024;

for (const keep of [{ ring: 1000 }, { lastPerKey: 1000 }]) {
  test(`keep ${JSON.stringify(keep)} retains at most maxKept bytes, and a resuming subscriber gets a gap`, async () => {
    const made = await MemoryDispatcher.start([service({ keep, limits: { maxKept: '8KiB' } })]);
    const provider = await made.provider(100);
    const first = await made.peer();
    first.request(100, 1);
    await made.settle();
    const [request] = provider.take('REQUEST');
    for (let n = 1; n <= 200; n++) {
      provider.respond(request!, `${n}`.padEnd(KIB - 100, '.'), { key: `key ${n}` });
      if (n % 20 === 0) await made.settle();
    }
    await made.settle();
    const { epoch, start } = acceptance(first);
    const late = await made.peer();
    late.request(100, 1, { start: { from: 2, sequence: start + 150, epoch } });
    await made.settle();
    const kept = late.take('RESPONSE').filter(({ flags }) => (flags & Flag.SNAPSHOT_END) === 0);
    assert.ok(kept.length >= 6 && kept.length <= 8, `${kept.length} retained`);
    assert.equal(kept.at(-1)?.sequence, start + 200);
    const [gap] = late.take('GAP');
    assert.deepEqual([gap!.fields.first, gap!.fields.last], [start + 151, kept[0]!.sequence - 1]);
    assert.equal(late.take('ACCEPTED')[0]!.fields.resumed, false);

    // A response larger than `maxKept` is not retained, and also evicts all earlier responses.
    provider.respond(request!, 'x'.repeat(10 * KIB), { key: 'large' });
    await made.settle();
    const later = await made.peer();
    later.request(100, 1);
    await made.settle();
    assert.deepEqual(
      later.take('RESPONSE').map(({ flags }) => flags),
      [Flag.SNAPSHOT | Flag.SNAPSHOT_END],
    );
  });
}

test('a reload that changes maxKept keeps the retained responses that still fit', async () => {
  const services = [service({ keep: { ring: 10 } })];
  const made = await MemoryDispatcher.start(services);
  const provider = await made.provider(100);
  const first = await made.peer();
  first.request(100, 1);
  await made.settle();
  provider.respond(provider.take('REQUEST')[0]!, 'a');
  await made.settle();
  const joins = async (request: number) => {
    const peer = await made.peer();
    peer.request(100, request);
    await made.settle();
    return peer.take('RESPONSE').map(({ body }) => body);
  };
  made.reload(configure(services));
  assert.deepEqual(await joins(1), ['a', '']);
  made.reload(configure([service({ keep: { ring: 10 }, limits: { maxKept: '1KiB' } })]));
  assert.deepEqual(await joins(2), ['a', '']);
});

test('the return handler "latest" delivers the oldest delayed responses early when its buffer is full', async () => {
  const made = await MemoryDispatcher.start([
    service({ returnHandlers: ['latest'], latestRate: 0.001, overflow: ['dropOldest'] }),
  ]);
  const provider = await made.provider(100);
  const subscriber = await made.peer({ receiveWindow: 256 * KIB * KIB });
  subscriber.request(100, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  for (let n = 0; n < 20; n++) provider.respond(request!, `first ${n}`, { key: `${n}` });
  await made.settle();
  assert.equal(subscriber.take('RESPONSE').length, 20);
  const large = 'x'.repeat(KIB * KIB);
  for (let n = 0; n < 20; n++) {
    provider.respond(request!, large, { key: `${n}` });
    await made.settle();
  }
  assert.equal(subscriber.take('RESPONSE').length, 5, 'about 15 MiB stays buffered');
  provider.end(request!);
  await made.settle();
  assert.equal(subscriber.take('RESPONSE').length, 15);
  assert.equal(subscriber.take('END').length, 1);
});
