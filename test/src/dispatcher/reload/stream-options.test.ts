import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto/internal';
import { acceptance, configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';

const { AFTER } = payload.StartFrom;

test('rule 9: a resuming subscriber gets a gap for responses that were not retained before a reload changed keep', async () => {
  for (const keep of [{ ring: 20 }, { lastPerKey: 20 }]) {
    const made = await MemoryDispatcher.start([{ code: 100 }]);
    const provider = await made.provider(100);
    const peer = await made.peer();
    peer.request(100, 1);
    await made.settle();
    const [request] = provider.take('REQUEST');
    for (let n = 1; n <= 5; n++) provider.respond(request!, `${n}`);
    await made.settle();
    const { epoch, start } = acceptance(peer);
    made.reload(configure([{ code: 100, keep }]));
    const late = await made.peer();
    late.request(100, 1, { start: { from: AFTER, sequence: start + 3, epoch } });
    await made.settle();
    const [accepted, gap] = late.take();
    assert.deepEqual([accepted!.type, accepted!.fields.resumed], ['ACCEPTED', false], JSON.stringify(keep));
    assert.deepEqual(
      [gap!.type, gap!.fields],
      [
        'GAP',
        {
          count: 'lastPerKey' in keep ? 0 : 2,
          first: start + 4,
          last: start + 5,
          reason: 'history',
          request: 1,
        },
      ],
      JSON.stringify(keep),
    );
  }
});

test('rule 1: changing the send handler from all to failover leaves one upstream subscription', async () => {
  const made = await MemoryDispatcher.start([{ code: 100, sendHandler: 'all' }]);
  const providers = [await made.provider(100), await made.provider(100), await made.provider(100)];
  const peer = await made.peer();
  peer.request(100, 1);
  await made.settle();
  for (const provider of providers) provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  made.reload(configure([{ code: 100, sendHandler: 'failover' }]));
  await made.settle();
  const cancelled = providers.filter((provider) => provider.take('CANCEL').length > 0).length;
  assert.equal(cancelled, 2);
  const [stream] = made.dispatcher.registry.allStreams();
  assert.deepEqual(
    stream!.upstreams.map(({ generation }) => generation),
    [stream!.generation],
  );
});
