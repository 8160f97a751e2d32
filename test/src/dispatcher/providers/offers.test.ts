import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, SessionHost, TrunklineError, Type } from '@trunkline/proto/internal';
import { configure, MemoryDispatcher, type RawPeer } from '../../support/memory-dispatcher.js';

const service = { code: 100, name: 'test', providers: 'dynamic' };
const wide = { code: '5000-5999', name: 'wide', providers: 'dynamic' };

function offer(peer: RawPeer, codes: number[], ranges: number[] = [], type: number = Type.OFFER): void {
  peer.session.send({ type }, payload.offer.encode({ codes, ranges }));
}

const numbers = (count: number, from = 1) => Array.from({ length: count }, (_, index) => from + index);

test('refuses an entire offer that exceeds the limits', async () => {
  const made = await MemoryDispatcher.start([service]);
  const greedy = await made.providerPeer();
  const subscriber = await made.peer();
  subscriber.request(100, 1);
  offer(greedy, numbers(100_001));
  offer(greedy, [], numbers(200_000));
  offer(greedy, [], numbers(500_000, 2 ** 28));
  await made.settle();
  assert.deepEqual(
    greedy.take('REFUSED').map(({ fields }) => [fields.request, fields.code]),
    Array(3).fill([0, 'LIMIT_EXCEEDED']),
  );
  assert.deepEqual(greedy.take('REQUEST'), []);
  offer(greedy, [100, 100], [1, 1, 1, 1]);
  await made.settle();
  assert.equal(greedy.take('REQUEST').length, 1, 'an offer within the limits is accepted');
  assert.equal(greedy.closed, undefined);
});

test('assigns all waiting streams when their codes are offered one by one', async () => {
  const made = await MemoryDispatcher.start([wide]);
  const subscriber = await made.peer();
  for (let code = 5000; code < 6000; code++)
    for (let n = 0; n < 5; n++) subscriber.request(code, code * 5 + n, { params: n });
  await made.settle();
  const provider = await made.providerPeer();
  for (let code = 5000; code < 6000; code++) provider.offer(code);
  await made.settle();
  const first = provider.take('REQUEST');
  assert.ok(first.length > 0);
  let asked = 0;
  for (let batch = first; batch.length > 0; batch = provider.take('REQUEST')) {
    asked += batch.length;
    for (const request of batch) provider.answer(request);
    await made.settle();
  }
  assert.equal(asked, 5000);
});

test('withdrawing a range moves only its streams, and withdrawing a code that was never offered has no effect', async () => {
  const made = await MemoryDispatcher.start([wide, service]);
  const [provider, other] = [await made.providerPeer(), await made.providerPeer()];
  const subscriber = await made.peer();
  offer(provider, [100], [5000, 5499, 5500, 5999]);
  offer(other, [], [5000, 5999]);
  for (const [request, code] of [100, 5001, 5600].entries()) subscriber.request(code, request + 1);
  await made.settle();
  for (const request of provider.take('REQUEST')) provider.answer(request);
  await made.settle();
  offer(provider, [7, 5600], [1, 99, 5500, 5998], Type.WITHDRAW);
  offer(subscriber, [100], [], Type.WITHDRAW);
  await made.settle();
  assert.deepEqual(other.take('REQUEST'), []);
  offer(provider, [], [5500, 5999], Type.WITHDRAW);
  await made.settle();
  assert.deepEqual(
    other.take('REQUEST').map(({ code }) => code),
    [5600],
  );
  provider.session.close();
  await made.settle();
  assert.deepEqual(
    other.take('REQUEST').map(({ code }) => code),
    [5001],
  );
  const { offers } = made.owner.registry;
  assert.deepEqual(offers.of(5600).length, 1);
  assert.deepEqual(offers.of(100), []);
});

test('offers from a static provider do not extend its codes beyond the forwarding table', async () => {
  const address = 'tcp://127.0.0.1:9000';
  const made = await MemoryDispatcher.start([service, { code: 200, name: 'static', providers: [address] }]);
  const asked: number[] = [];
  const host = new SessionHost({
    context: made.runtime.context(),
    maxSessions: 1,
    events: {
      onOpen: (session) => session.send({ type: Type.OFFER }, payload.offer.encode({ codes: [100, 200] })),
      onControl: (_session, type, batch, at) => type === Type.REQUEST && asked.push(batch[at + 8]!),
      onData: () => {},
      onCredit: () => {},
      onClosed: () => {},
    },
  });
  await made.network.listen(address, host);
  const subscriber = await made.peer();
  subscriber.request(100, 1);
  subscriber.request(200, 2);
  await made.settle();
  assert.deepEqual(asked, [200]);
});

test('does not reconnect to a static provider that rejected the session until the next reload', async () => {
  const address = 'tcp://127.0.0.1:9000';
  const services = [{ code: 200, name: 'static', providers: [address] }];
  const made = await MemoryDispatcher.start(services);
  let refuses = true;
  let hellos = 0;
  const asked: number[] = [];
  const host = new SessionHost({
    context: made.runtime.context(),
    maxSessions: 1,
    authenticate: () => {
      hellos++;
      return refuses ? new TrunklineError('UNAUTHENTICATED') : undefined;
    },
    events: {
      onOpen: () => {},
      onControl: (_session, type) => asked.push(type),
      onData: () => {},
      onCredit: () => {},
      onClosed: () => {},
    },
  });
  await made.network.listen(address, host);
  const subscriber = await made.peer();
  subscriber.request(200, 1);
  await made.advance(60_000);
  assert.equal(hellos, 1);
  refuses = false;
  made.reload(configure(services));
  await made.settle();
  assert.equal(hellos, 2);
  assert.deepEqual(asked, [Type.REQUEST]);
  made.reload(configure(services));
  await made.settle();
  assert.equal(hellos, 2, 'a reload does not reconnect a connected provider');
});

test('an offered range serves the waiting streams of its first and last code, and no others', async () => {
  const made = await MemoryDispatcher.start([wide]);
  const subscriber = await made.peer();
  for (const code of [5009, 5010, 5020, 5021]) subscriber.request(code, code);
  await made.settle();
  const provider = await made.providerPeer();
  offer(provider, [], [5010, 5020]);
  await made.settle();
  assert.deepEqual(
    provider
      .take('REQUEST')
      .map(({ code }) => code)
      .sort(),
    [5010, 5020],
  );
});
