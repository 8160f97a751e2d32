import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FieldValue } from '../../../../../dispatcher/dist/amqp/codec/table.js';
import { int, MemoryAmqpBroker, table, text } from '../../../support/memory-amqp-broker.js';

const REJECT = { 'x-overflow': text('reject-publish') };
const numbers = (count: number) => Array.from({ length: count }, (_, index) => `${index + 1}`);

async function start(durable: boolean, args: Record<string, FieldValue>) {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { durable, args: table(args) });
  /** Publishes each message in its own run, before any of them is stored. */
  const burst = async (bodies: readonly string[]) => {
    for (const body of bodies) {
      one.send('', 'q', body);
      one.channel.flush();
    }
    await world.settle();
  };
  return { world, one, burst };
}

for (const durable of [true, false]) {
  const kind = durable ? 'durable' : 'transient';

  test(`reject-publish counts the bytes of buffered messages (${kind})`, async () => {
    const { one, burst } = await start(durable, { ...REJECT, 'x-max-length-bytes': int(10) });
    await burst(['aaaa', 'bbbb', 'cccc', 'dd', 'e']);
    assert.deepEqual(one.refused, [3, 5]);
    assert.equal(await one.drain('q'), 'aaaa bbbb dd');
  });

  test(`reject-publish does not count messages that a consumer has room for (${kind})`, async () => {
    const { one, burst } = await start(durable, { ...REJECT, 'x-max-length': int(2) });
    one.channel.setPrefetch(5, false);
    const consumer = await one.consume('q');
    await burst(numbers(9));
    assert.deepEqual([consumer.bodies, one.count('q'), one.refused], ['1 2 3 4 5', 2, [8, 9]]);
  });

  test(`reject-publish counts only the bytes that consumers leave behind (${kind})`, async () => {
    const { one, burst } = await start(durable, { ...REJECT, 'x-max-length-bytes': int(5) });
    one.channel.setPrefetch(2, false);
    const consumer = await one.consume('q');
    // As in RabbitMQ, a message that exceeds the limit alone is rejected even though the consumer has room.
    await burst(['aaaaa', 'bbbbbb', 'ccccc', 'dd', 'eeee', 'fff']);
    assert.deepEqual([consumer.bodies, one.refused], ['aaaaa ccccc', [2, 5]]);
  });

  test(`reject-publish counts a channel-wide prefetch once for all its consumers (${kind})`, async () => {
    const { one, burst } = await start(durable, { ...REJECT, 'x-max-length': int(1) });
    one.channel.setPrefetch(3, true);
    await one.consume('q');
    await one.consume('q');
    await burst(numbers(6));
    assert.deepEqual([one.count('q'), one.refused], [1, [5, 6]]);
  });

  test(`a queue with a TTL of 0 never fills up (${kind})`, async () => {
    const { one, burst } = await start(durable, { ...REJECT, 'x-max-length': int(1), 'x-message-ttl': int(0) });
    await burst(numbers(3));
    assert.deepEqual([one.count('q'), one.refused], [0, []]);
  });

  test(`basic.get does not take a message that is dropped or delivered on arrival (${kind})`, async () => {
    const getAfter = async (args: Record<string, FieldValue>, consumes: boolean) => {
      const { world, one } = await start(durable, args);
      const other = world.connect();
      if (consumes) await one.consume('q');
      for (const body of numbers(3)) one.send('', 'q', body);
      one.channel.flush();
      return (await other.get('q'))?.body;
    };
    assert.equal(await getAfter({}, false), '1');
    assert.equal(await getAfter({}, true), undefined);
    assert.equal(await getAfter({ 'x-max-length': int(1) }, false), '3');
    assert.equal(await getAfter({ 'x-message-ttl': int(0) }, false), undefined);
  });

  test(`messages on their way to the dead letter exchange do not count towards the limit (${kind})`, async () => {
    const dead = { 'x-dead-letter-exchange': text(''), 'x-dead-letter-routing-key': text('dead') };
    const { world, one, burst } = await start(durable, { ...dead, 'x-max-length': int(2), 'x-max-priority': int(1) });
    await one.queue('dead', { durable: true });
    await burst(numbers(5));
    await world.settle();
    assert.deepEqual([await one.drain('q'), await one.drain('dead')], ['4 5', '1 2 3']);
  });
}

test('a prefetch count does not make a no-ack consumer miss messages with a TTL of 0', async () => {
  const { one } = await start(true, { 'x-message-ttl': int(0) });
  one.channel.setPrefetch(1, false);
  const consumer = await one.consume('q', { noAck: true });
  await one.fill('q', ...numbers(3000));
  assert.equal(consumer.got.length, 3000);
});
