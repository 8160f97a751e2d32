import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, nothing } from '../../support/memory-dispatcher.js';

const service = (code: number | string, more: object = {}) => ({
  code,
  name: `s${code}`,
  providers: 'dynamic',
  ...more,
});

test('refuses a queue consumer on a live service', async () => {
  const made = await MemoryDispatcher.start([service(100)]);
  const peer = await made.peer();
  peer.request(100, 1, { window: 256 });
  await made.settle();
  assert.deepEqual(
    peer.take().map(({ type, fields }) => [type, fields.code, fields.message]),
    [['REFUSED', 'OPTION_INVALID', '100 is a live service: read it with subscribe() or trunkline sub']],
  );
});

const refusals: [string, object, object, string][] = [
  ['a filter that does not compile', {}, { filter: 'attrs.x >' }, 'FILTER_INVALID'],
  ['a filter that is not a boolean expression', {}, { filter: '"text"' }, 'FILTER_INVALID'],
  [
    'a return handler that is not allowed',
    { returnHandlers: ['broadcast'] },
    { returnHandler: 'group', group: 'g' },
    'RETURN_HANDLER_NOT_ALLOWED',
  ],
  ['a group without a name', {}, { returnHandler: 'group' }, 'RETURN_HANDLER_NOT_ALLOWED'],
  ['an overflow policy that is not allowed', {}, { overflow: 'block' }, 'OVERFLOW_NOT_ALLOWED'],
  ['params above maxParams', { limits: { maxParams: 10 } }, { params: 'x'.repeat(20) }, 'LIMIT_EXCEEDED'],
  ['a stream above maxStreams', { limits: { maxStreams: 1 } }, { params: 2 }, 'LIMIT_EXCEEDED'],
  ['a subscriber above maxSubscribers', { limits: { maxSubscribers: 1 } }, {}, 'LIMIT_EXCEEDED'],
];
for (const [what, definition, options, code] of refusals) {
  test(`refuses ${what} without leaking state or affecting other requests`, async () => {
    const made = await MemoryDispatcher.start([service(100, definition)]);
    const provider = await made.provider(100);
    const peer = await made.peer();
    peer.request(100, 1);
    peer.request(100, 2, options);
    await made.settle();
    const [refused] = peer.take('REFUSED');
    assert.deepEqual([refused!.fields.request, refused!.fields.code], [2, code]);
    assert.ok(String(refused!.fields.message).length > 0);
    if (code === 'FILTER_INVALID') assert.ok(Number(refused!.fields.position) >= 1);
    assert.equal(provider.take('REQUEST').length, 1);
    peer.cancel(1);
    await made.settle();
    assert.deepEqual(made.leftovers(), nothing);
  });
}

test('refuses request ID 0 and an ID in use, and accepts a repeated request again', async () => {
  const made = await MemoryDispatcher.start([service(100)]);
  const provider = await made.provider(100);
  const peer = await made.peer();
  peer.request(100, 0);
  peer.request(100, 1);
  peer.request(100, 1);
  peer.request(100, 1, { params: 'other' });
  await made.settle();
  assert.deepEqual(
    peer.take().map(({ fields }) => [fields.request, fields.code]),
    [
      [0, 'REQUEST_INVALID'],
      [1, 'REQUEST_INVALID'],
    ],
  );
  provider.answer(provider.take('REQUEST')[0]!);
  await made.settle();
  peer.request(100, 1);
  await made.settle();
  assert.deepEqual(
    peer.take().map(({ type }) => type),
    ['ACCEPTED', 'ACCEPTED'],
  );
  peer.cancel(1);
  peer.cancel(1);
  peer.cancel(99);
  await made.settle();
  assert.deepEqual(made.leftovers(), nothing);
});
