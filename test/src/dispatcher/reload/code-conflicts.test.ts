import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure, MemoryDispatcher, type RawPeer } from '../../support/memory-dispatcher.js';

const LIVE = 1001;
const QUEUE = 4001;
const FREE = 5001;
const services = [{ code: LIVE }, { code: QUEUE, kind: 'queue', storage: 'memory' }];
const onDisk = { dataDirectory: '/data' };

/** Returns the code and message of each REFUSED that the peer has received. */
const refusals = (peer: RawPeer) => peer.take('REFUSED').map(({ fields }) => [fields.code, fields.message]);

async function declare(made: MemoryDispatcher, options: object = {}): Promise<RawPeer> {
  const peer = await made.peer();
  peer.request(0, 1, { params: { do: 'declareQueue', code: FREE, name: 'orders', options } });
  await made.advance(100);
  return peer;
}

test("rejects a reload that assigns a declared queue's code to a live service, and names both", async () => {
  const made = await MemoryDispatcher.start(services, onDisk);
  await declare(made);
  const wanted = configure([...services, { code: FREE, name: 'prices' }], onDisk);
  assert.throws(() => made.reload(wanted), {
    code: 'CONFIG_INVALID',
    message: /queue "orders" on disk, declared at run time, has the code 5001 of the live service "prices": delete it/,
  });
  assert.equal(made.dispatcher.registry.service(FREE), undefined);
});

test("a queue cannot be declared with a live service's code, but can take a code from a range", async () => {
  const made = await MemoryDispatcher.start([{ code: FREE, name: 'prices' }], onDisk);
  const message = 'code 5001 is used by the live service "prices": choose a different code for the queue "orders"';
  assert.deepEqual(refusals(await declare(made)), [['OPTION_INVALID', message]]);

  const ranged = await MemoryDispatcher.start([{ code: '5000-5999' }], onDisk);
  const subscriber = await ranged.peer();
  const provider = await ranged.provider(FREE);
  subscriber.request(FREE, 1);
  await ranged.settle();
  provider.answer(provider.take('REQUEST')[0]!);
  assert.deepEqual(refusals(await declare(ranged)), []);
  assert.equal(subscriber.take('END')[0]?.fields.code, 'SERVICE_REMOVED', 'the code no longer belongs to the range');
});

for (const [what, more] of [
  ['a live service', { code: FREE, name: 'prices' }],
  ['a queue with different storage', { code: FREE, name: 'prices', kind: 'queue', storage: 'memory' }],
] as const) {
  test(`a stored queue that conflicts with ${what} prevents neither startup nor reload`, async () => {
    const made = await MemoryDispatcher.start(services, onDisk);
    await declare(made);
    made.configuration = configure([...services, more], onDisk);
    await made.restart();
    const { owner: dispatcher } = made;
    assert.equal(dispatcher.queues.entry(FREE)?.declaration.name, 'orders', 'the stored queue is kept');
    const reload = () => made.reload(configure([...services, more, { code: 9 }], onDisk));
    assert.equal(reload().diff.services.added.length, 1);

    const operator = await made.peer();
    operator.request(0, 1, { params: { do: 'deleteQueue', code: FREE } });
    await made.advance(100);
    reload();
    const owner = dispatcher.owners.find(FREE);
    assert.equal(owner?.kind === 'queue' ? owner.queue.name : owner?.service.name, 'prices');
  });
}

test('refuses to subscribe to a queue or consume a live service, and names the correct method (M-107)', async () => {
  const made = await MemoryDispatcher.start(services);
  const peer = await made.peer();
  peer.request(QUEUE, 1, { group: 'readers' });
  peer.request(LIVE, 2, { window: 10 });
  await made.settle();
  assert.deepEqual(refusals(peer), [
    ['OPTION_INVALID', '4001 is a queue: read it with consume() or trunkline consume'],
    ['OPTION_INVALID', '1001 is a live service: read it with subscribe() or trunkline sub'],
  ]);
  assert.deepEqual([...made.owner.queues.find(QUEUE)!.groups.keys()], [], 'a refused request creates no group');
});

test("refuses a subscription that reuses a consumer's request ID", async () => {
  const made = await MemoryDispatcher.start(services);
  const peer = await made.peer();
  peer.request(QUEUE, 1, { window: 10 });
  peer.request(LIVE, 1);
  await made.settle();
  assert.deepEqual(refusals(peer), [['REQUEST_INVALID', 'request ID 1 is already in use']]);
  assert.equal(made.dispatcher.registry.streamCount, 0);
});
