import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeMeta, Flag, HEADER_BYTES, Type, writeHeader } from '@trunkline/proto/internal';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { DEAD } from '../support/memory-queue-system.js';
import { items, QUEUE, settled, startQueueSystem, stored } from '../support/queue-clients.js';

const utf8 = new TextEncoder();
const broken = [Uint8Array.of(0xff, 0xfe), utf8.encode('{"n": '), utf8.encode('{}}')];

/** Publishes invalid bodies with the JSON flag, bypassing the SDK. */
async function publishBroken(system: Awaited<ReturnType<typeof startQueueSystem>>): Promise<void> {
  const peer = await system.server.peer();
  for (const [index, body] of broken.entries()) {
    const meta = encodeMeta({ key: `broken ${index}` });
    const length = HEADER_BYTES + meta.length + body.length;
    const message = new Uint8Array(length);
    const metaLength = meta.length;
    const header = { type: Type.PUBLISH, code: QUEUE, line: 1, sequence: index + 1, flags: Flag.JSON, metaLength };
    writeHeader(message, 0, length, header);
    message.set(meta, HEADER_BYTES);
    message.set(body, HEADER_BYTES + meta.length);
    peer.session.sendData(message, 0, length, 1);
  }
  await stored(system);
}

for (const how of ['handler', 'loop'] as const) {
  test(`reports unreadable bodies and dead-letters them after maxDeliveries without blocking the queue (${how})`, async () => {
    const system = await startQueueSystem({ maxDeliveries: 3, deadLetter: DEAD });
    const provider = system.provider();
    await items(system, provider, 1);
    await publishBroken(system);
    await settled(system, provider.publish(QUEUE, { n: 1 }));
    const client = system.client();
    const good: unknown[] = [];
    const errors: string[] = [];
    const use = (message: QueueMessage) => {
      good.push(message.key === '' && !message.isJson ? message.text() : message.json());
    };
    const consumer = client.consume(QUEUE, { group: 'g', window: 2 }, how === 'handler' ? use : undefined);
    consumer.on('error', ({ code }) => errors.push(code));
    if (how === 'loop') {
      (async () => {
        for await (const message of consumer) {
          try {
            use(message);
          } catch (error) {
            errors.push((error as { code: string }).code);
            await message.nack();
          }
        }
      })().catch((error) => errors.push(String(error)));
    }
    for (let round = 0; round < 12; round++) await stored(system);
    assert.deepEqual(good, ['1', { n: 1 }]);
    assert.deepEqual(
      errors,
      Array.from({ length: 9 }, () => 'BODY_INVALID'),
    );
    const queue = system.server.owner.queues.find(QUEUE)!;
    assert.deepEqual([queue.depth, queue.groups.get('g')!.inFlightCount], [0, 0]);
    const dead: QueueMessage[] = [];
    client.consume(DEAD, { group: 'd' }, (message) => void dead.push(message));
    await stored(system);
    assert.deepEqual(
      dead.map(({ key, attrs, body }) => [key, attrs.deadCount, body]),
      broken.map((body, index) => [`broken ${index}`, 3, body]),
    );
    assert.equal(consumer.state, 'active', 'the consumer stays connected');
  });
}
