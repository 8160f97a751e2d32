import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto';
import { configure, MemoryDispatcher, noHandlers, type RawPeer } from '../../support/memory-dispatcher.js';

const LIVE = 1001;
const QUEUE = 4001;
const FREE = 5001;
const services = [{ code: LIVE }, { code: QUEUE, kind: 'queue', storage: 'memory' }];
const onDisk = { dataDirectory: '/data' };

/** The code of each refusal, and what it says. */
const refusals = (peer: RawPeer) => peer.take('REFUSED').map(({ fields }) => [fields.code, fields.message]);

async function declare(made: MemoryDispatcher, options: object = {}): Promise<RawPeer> {
  const peer = await made.peer();
  peer.request(0, 1, { params: { do: 'declareQueue', code: FREE, name: 'orders', options } });
  await made.advance(100);
  return peer;
}

/** A greeting of before there were features. */
async function oldPeer(made: MemoryDispatcher): Promise<RawPeer> {
  const { encode } = payload.hello;
  payload.hello.encode = (hello) => encode({ ...hello, features: [] });
  try {
    return await made.peer();
  } finally {
    payload.hello.encode = encode;
  }
}

test('a reload that gives the code of a declared queue to a live service is refused, and both are named', async () => {
  const made = await MemoryDispatcher.start(services, onDisk);
  await declare(made);
  const wanted = configure([...services, { code: FREE, name: 'prices' }], onDisk);
  assert.throws(() => made.dispatcher.reload(wanted, noHandlers), {
    code: 'CONFIG_INVALID',
    message: /queue "orders" on disk, declared at run time, has the code 5001 of the live service "prices": delete it/,
  });
  assert.equal(made.dispatcher.registry.service(FREE), undefined);
});

test('a queue cannot be declared with the code of a live service, but with one inside of a range', async () => {
  const made = await MemoryDispatcher.start([{ code: FREE, name: 'prices' }], onDisk);
  const message = '5001 is the code of the live service "prices": the queue "orders" needs another one';
  assert.deepEqual(refusals(await declare(made)), [['OPTION_INVALID', message]]);

  const ranged = await MemoryDispatcher.start([{ code: '5000-5999' }], onDisk);
  const subscriber = await ranged.peer();
  const provider = await ranged.provider(FREE);
  subscriber.request(FREE, 1);
  await ranged.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  assert.deepEqual(refusals(await declare(ranged)), []);
  assert.equal(subscriber.take('END')[0]?.fields.code, 'SERVICE_REMOVED', 'the range has the code no longer');
});

for (const [what, more] of [
  ['a live service', { code: FREE, name: 'prices' }],
  ['a queue in another place', { code: FREE, name: 'prices', kind: 'queue', storage: 'memory' }],
] as const) {
  test(`a store that has the code of ${what} stops no start, and the next reload neither`, async () => {
    const made = await MemoryDispatcher.start(services, onDisk);
    await declare(made);
    made.configuration = configure([...services, more], onDisk);
    await made.restart();
    const { dispatcher } = made;
    assert.equal(dispatcher.queues.entry(FREE)?.declaration.name, 'orders', 'nothing stored is lost');
    const reload = () => dispatcher.reload(configure([...services, more, { code: 9 }], onDisk), noHandlers);
    assert.equal(reload().diff.services.added.length, 1);

    const operator = await made.peer();
    operator.request(0, 1, { params: { do: 'deleteQueue', code: FREE } });
    await made.advance(100);
    reload();
    const owner = dispatcher.owners.find(FREE);
    assert.equal(owner?.kind === 'queue' ? owner.queue.name : owner?.service.name, 'prices');
  });
}

test('a subscriber of a queue and a consumer of a live service are refused with the right verb (M-107)', async () => {
  const made = await MemoryDispatcher.start(services);
  const peer = await made.peer();
  peer.request(QUEUE, 1, { group: 'readers' });
  peer.request(LIVE, 2, { window: 10 });
  await made.settle();
  assert.deepEqual(refusals(peer), [
    ['OPTION_INVALID', '4001 is a queue: read it with consume() or trunkline consume'],
    ['OPTION_INVALID', '1001 is a live service: read it with subscribe() or trunkline sub'],
  ]);
  assert.deepEqual([...made.dispatcher.queues.find(QUEUE)!.groups.keys()], [], 'a refusal makes no group');
});

test('requests of clients without the feature go on as they do (M-107)', async () => {
  const made = await MemoryDispatcher.start(services);
  const provider = await made.provider(LIVE);
  const peer = await oldPeer(made);
  peer.request(QUEUE, 1);
  peer.request(LIVE, 2, { window: 10 });
  await made.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  assert.deepEqual(
    peer.take('ACCEPTED').map(({ code }) => code),
    [QUEUE, LIVE],
  );
});

test('the request id of a consumer is in use for live services, too', async () => {
  const made = await MemoryDispatcher.start(services);
  const peer = await made.peer();
  peer.request(QUEUE, 1, { window: 10 });
  peer.request(LIVE, 1);
  await made.settle();
  assert.deepEqual(refusals(peer), [['REQUEST_INVALID', 'request ID 1 is already in use']]);
  assert.equal(made.dispatcher.registry.streamCount, 0);
});
