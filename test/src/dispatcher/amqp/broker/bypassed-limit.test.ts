// HTTP posts and SDK publishes are stored beyond a reject-publish limit, with a warning.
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
  const warnings: string[] = [];
  world.queues.onLog = (line, { queue, vhost }) => {
    if (line.includes('exceeds')) warnings.push(`${vhost}${queue}: ${line}`);
  };
  const one = world.connect();
  await one.queue('q', { durable, args: table(args) });
  /** Publishes native messages with bodies of 4 bytes. */
  const post = async (count = 1) => {
    const { queue, declaration } = world.queues.queues.named('/', 'q')!;
    const message = encodeMessage({ type: Type.PUBLISH, code: declaration.code }, new Uint8Array(4));
    const confirm = { stored() {}, refused: () => assert.fail('a post was refused') };
    for (let left = count; left > 0; left--)
      queue.publishBuffer.publish(undefined, message, 0, message.length, 1, 1, confirm);
    await world.settle();
  };
  const setPolicy = (definition: object) => {
    const terms = { vhost: '/', name: 'limit', pattern: '^q$', applyTo: 'all', priority: 0, byOperator: false };
    return world.done(new BrokerOperator(world.broker, '1.0.0').setPolicy({ ...terms, definition }));
  };
  return { world, one, warnings, post, setPolicy };
}

const cases: [string, Record<string, FieldValue>, RegExp, boolean?][] = [
  ['a durable queue', TWO, /^\/q: .* x-max-length of 2, because reject-publish .* maxMessages/],
  ['a transient queue', TWO, /x-max-length of 2/, false],
  ['a quorum queue', { ...TWO, 'x-queue-type': text('quorum') }, /x-max-length of 2/],
  ['a byte limit', { ...REJECT, 'x-max-length-bytes': int(8) }, /x-max-length-bytes of 8/],
  ['reject-publish-dlx', { ...TWO, 'x-overflow': text('reject-publish-dlx') }, /because reject-publish-dlx/],
];

for (const [title, args, expected, durable] of cases) {
  test(`warns of the first post beyond the limit, and then once a minute: ${title}`, async () => {
    const { world, one, warnings, post } = await start(args, durable);
    await post(2);
    assert.deepEqual([...warnings], []);
    await post();
    assert.match(warnings.join(), expected);
    await post();
    await world.queues.advance(60_000);
    assert.equal(warnings.length, 1);
    await post();
    assert.deepEqual([warnings.length, one.count('q')], [2, 5]);
  });
}

test('the warning counts all priorities', async () => {
  const { world, one, warnings, post } = await start({ ...TWO, 'x-max-priority': int(5) });
  for (const priority of [3, 5]) one.send('', 'q', 'a', { priority });
  one.channel.flush();
  await world.settle();
  await post();
  assert.equal(warnings.length, 1);
});

test("a policy's limit warns of later posts only, also after a restart", async () => {
  const { world, warnings, post, setPolicy } = await start({});
  await post(3);
  await setPolicy({ 'max-length': 2, overflow: 'reject-publish' });
  await world.settle();
  assert.equal(warnings.length, 0);
  await post();
  assert.equal(warnings.length, 1);
  await world.crash();
  assert.equal(warnings.length, 1);
  await post();
  assert.equal(warnings.length, 2);
});

test('posts that a consumer takes, requeued messages and refused AMQP publishes cause no warning', async () => {
  const { world, one, warnings, post } = await start({ ...TWO, 'x-max-length-bytes': int(8) });
  const worker = world.connect();
  worker.channel.setPrefetch(5, false);
  await worker.consume('q');
  await post(6);
  await one.fill('q', 'aaaa', 'bbbb');
  worker.close();
  await world.settle();
  assert.deepEqual([warnings, one.count('q'), one.refused], [[], 7, [2]]);
});

test('drop-head applies to posts without the warning', async () => {
  const { one, warnings, post } = await start({ 'x-max-length': int(2), 'x-max-priority': int(5) });
  await post(5);
  assert.deepEqual([warnings, one.count('q')], [[], 2]);
});
