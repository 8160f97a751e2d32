// The length limits of an AMQP queue also apply to HTTP posts and SDK publishes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeMessage, Type } from '@trunkline/proto/internal';
import { BrokerOperator } from '../../../../../dispatcher/dist/amqp/broker/operator.js';
import type { FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { int, MemoryAmqpBroker, table, text } from '../../../support/memory-amqp-broker.js';

const REJECT = { 'x-overflow': text('reject-publish') };
const TWO = { ...REJECT, 'x-max-length': int(2) };

async function start(args: Record<string, FieldValue>, durable = true) {
  const world = await MemoryAmqpBroker.start();
  const refused: string[] = [];
  const one = world.connect();
  await one.queue('q', { durable, args: table(args) });
  /** Publishes native messages with bodies of 4 bytes. */
  const post = async (count = 1) => {
    const { queue, declaration } = world.queues.queues.named('/', 'q')!;
    const message = encodeMessage({ type: Type.PUBLISH, code: declaration.code }, new Uint8Array(4));
    const confirm = {
      stored() {},
      refused: (_: number, __: number, { code }: { code: string }) => void refused.push(code),
    };
    for (let left = count; left > 0; left--)
      queue.publishBuffer.publish(undefined, message, 0, message.length, 1, 1, confirm);
    await world.settle();
  };
  const setPolicy = (definition: object) => {
    const terms = { vhost: '/', name: 'limit', pattern: '^q$', applyTo: 'all', priority: 0, byOperator: false };
    return world.done(new BrokerOperator(world.broker, '1.0.0').setPolicy({ ...terms, definition }));
  };
  return { world, one, refused, post, setPolicy };
}

const cases: [string, Record<string, FieldValue>, boolean?][] = [
  ['a durable queue', TWO],
  ['a transient queue', TWO, false],
  ['a quorum queue', { ...TWO, 'x-queue-type': text('quorum') }],
  ['a byte limit', { ...REJECT, 'x-max-length-bytes': int(8) }],
  ['reject-publish-dlx', { ...TWO, 'x-overflow': text('reject-publish-dlx') }],
];

for (const [title, args, durable] of cases) {
  test(`refuses the posts beyond the limit: ${title}`, async () => {
    const { one, refused, post } = await start(args, durable);
    await post(3);
    await post();
    assert.deepEqual([refused, one.count('q')], [['QUEUE_FULL', 'QUEUE_FULL'], 2]);
  });
}

test('reject-publish-dlx dead-letters a refused post', async () => {
  const toDead = { 'x-dead-letter-exchange': text(''), 'x-dead-letter-routing-key': text('dead') };
  const { one, refused, post } = await start({ ...TWO, ...toDead, 'x-overflow': text('reject-publish-dlx') });
  await one.queue('dead');
  await post(3);
  assert.deepEqual([refused, one.count('q'), one.count('dead')], [['QUEUE_FULL'], 2, 1]);
});

test('the limit counts all priorities', async () => {
  const { world, one, refused, post } = await start({ ...TWO, 'x-max-priority': int(5) });
  for (const priority of [3, 5]) one.send('', 'q', 'a', { priority });
  one.channel.flush();
  await world.settle();
  await post();
  assert.deepEqual(refused, ['QUEUE_FULL']);
});

test("a policy's limit refuses later posts, also after a restart", async () => {
  const { world, refused, post, setPolicy } = await start({});
  await post(3);
  await setPolicy({ 'max-length': 2, overflow: 'reject-publish' });
  await post();
  await world.crash();
  await post();
  assert.equal(refused.length, 2);
  await setPolicy({ 'max-length': 4, overflow: 'reject-publish' });
  await post();
  assert.equal(refused.length, 2);
});

test('posts that a consumer takes do not count, and posts share the limit with AMQP publishes', async () => {
  const { world, one, refused, post } = await start({ ...TWO, 'x-max-length-bytes': int(8) });
  const worker = world.connect();
  worker.channel.setPrefetch(5, false);
  await worker.consume('q');
  await post(6);
  await one.fill('q', 'aaaa', 'bbbb');
  worker.close();
  await world.settle();
  assert.deepEqual([refused, one.count('q'), one.refused], [[], 7, [2]]);
});

test('drop-head accepts posts, and drops the oldest', async () => {
  const { one, refused, post } = await start({ 'x-max-length': int(2), 'x-max-priority': int(5) });
  await post(5);
  assert.deepEqual([refused, one.count('q')], [[], 2]);
});
