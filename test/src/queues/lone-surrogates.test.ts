import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, type TrunklineError, Type } from '@trunkline/proto/internal';
import { nodeContext, openConnection } from '@trunkline/proto/internal/connect';
import type { Subscription } from '@trunkline/publisher/core';
import { MemoryDispatcher, type RawPeer } from '../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem } from '../support/memory-queue-system.js';

const LIVE = 1;
/** A string truncated in the middle of its last character, so that it ends in a lone surrogate. */
const HALF = 'team 😀'.slice(0, 6);
const MARK = 'HALF';
const invalid = { code: 'OPTION_INVALID' };

/** Replaces the marker with a lone surrogate, as a non-validating UTF-8 encoder would write it. */
function withHalf(bytes: Uint8Array): Uint8Array {
  const at = Buffer.from(bytes).indexOf(MARK);
  const copy = bytes.slice();
  copy.set([0x21, 0xed, 0xa0, 0xbd], at);
  return copy;
}

test('rejects a lone surrogate in the call that receives it', async () => {
  const system = await startQueueSystem({}, [{ code: LIVE }]);
  const client = system.client();
  for (const option of ['filter', 'group', 'return']) {
    assert.throws(() => client.subscribe(LIVE, { [option]: HALF }), invalid, option);
  }
  assert.throws(() => client.subscribe(LIVE, { params: { a: HALF } }), { code: 'PARAMS_INVALID' });
  for (const option of ['filter', 'group'])
    assert.throws(() => client.consume(QUEUE, { group: 'g', [option]: HALF }), invalid);
  assert.throws(() => client.consume(QUEUE, { group: '' }), invalid, 'an empty group name is invalid');
  await assert.rejects(client.queues.declare(9, {}, HALF), { code: 'PARAMS_INVALID' });
  await assert.rejects(client.queues.deleteGroup(QUEUE, HALF), { code: 'PARAMS_INVALID' });
  const provider = system.provider();
  for (const field of ['key', 'tag', 'contentType']) {
    await assert.rejects(provider.publish(QUEUE, 'x', { [field]: HALF }), { code: 'META_INVALID' });
  }
  assert.throws(() => nodeContext({ name: HALF }), invalid);
  assert.throws(() => openConnection('tcp://127.0.0.1:1', { token: HALF }), invalid);
});

test('refuse and end reject a message with a lone surrogate, and the request still fails cleanly', async () => {
  const system = await startQueueSystem({}, [{ code: LIVE }]);
  const provider = system.provider();
  const client = system.client();
  const errors: string[] = [];
  const given = (act: (subscription: Subscription) => unknown) => (subscription: Subscription) => {
    try {
      act(subscription);
    } catch (error) {
      errors.push((error as TrunklineError).code);
      throw new Error(HALF);
    }
  };
  const acts = [
    (subscription: Subscription) => subscription.refuse('REFUSED', HALF),
    (subscription: Subscription) => subscription.end({ message: HALF }),
  ];
  provider.on('error', () => {});
  provider.provide(LIVE, (subscription) => given(acts[subscription.params as number]!)(subscription));
  for (const params of [0, 1]) {
    await assert.rejects(settled(system, client.request(LIVE, { params })), { code: 'HANDLER_FAILED' });
  }
  assert.deepEqual(errors, ['OPTION_INVALID', 'OPTION_INVALID']);
});

async function refusedOf(made: MemoryDispatcher, peer: RawPeer): Promise<unknown[]> {
  await made.settle();
  return peer.take('REFUSED').map(({ fields }) => [fields.request, fields.code]);
}

test('refuses an undecodable request for the admin service, a stream or a queue', async () => {
  const made = await MemoryDispatcher.start([{ code: LIVE }, { code: QUEUE, kind: 'queue', storage: 'memory' }]);
  const peer = await made.peer();
  for (const code of [0, LIVE, QUEUE]) {
    peer.session.send({ type: Type.REQUEST, code }, withHalf(payload.request.encode({ request: 7, group: MARK })));
    assert.deepEqual(await refusedOf(made, peer), [[7, 'REQUEST_INVALID']]);
  }
});

test('forwards a refusal from a peer whose message contains a lone surrogate', async () => {
  const made = await MemoryDispatcher.start([{ code: LIVE }]);
  const provider = await made.provider(LIVE);
  const peer = await made.peer();
  peer.request(LIVE, 1);
  await made.settle();
  const refusal = payload.refused.encode({ code: 'REFUSED', message: `no ${MARK}` });
  provider.answer(provider.take('REQUEST')[0]!, Type.REFUSED, withHalf(refusal));
  await made.settle();
  assert.deepEqual(
    peer.take('REFUSED').map(({ fields }) => [fields.code, fields.message]),
    [['REFUSED', 'no !???']],
  );
});
