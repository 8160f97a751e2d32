// Fuzzes an in-memory broker with randomly mutated AMQP client conversations.

import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { silentLog } from '@trunkline/proto/internal';
import { decodeMethod } from '../../../dispatcher/dist/amqp/codec/methods.js';
import { EMPTY_TABLE, type FieldTable } from '../../../dispatcher/dist/amqp/codec/table.js';
import { AmqpConnection } from '../../../dispatcher/dist/amqp/connection/connection.js';
import type { AmqpSettings } from '../../../dispatcher/dist/amqp/connection/connection-settings.js';
import { FrameReader, frame, HEADER, method, publish } from '../support/amqp-frames.js';
import { openLogins } from '../support/amqp-logins.js';
import { MemoryAmqpBroker } from '../support/memory-amqp-broker.js';
import { below, mutate, pick, randomBytes } from './random.js';

const INTERNAL_ERROR = 541;
const durable = { durable: true, autoDelete: false, noWait: false };
const args: FieldTable = new Map([
  ['x-max-priority', { type: 'I', value: 3 }],
  ['x-dead-letter-exchange', { type: 'S', value: 'amq.topic' }],
  ['nested', { type: 'F', value: new Map([['list', { type: 'A', value: [{ type: 't', value: true }] }]]) }],
]);

/** A fake server-side socket that feeds in client bytes and records the reply codes of the broker's close methods. */
class FakeSocket {
  readonly writableLength = 0;
  readonly codes: number[] = [];
  private readonly frames = new FrameReader();
  private readonly listeners = new Map<string, (data: Uint8Array) => void>();
  private closed = false;

  on(event: string, listener: (data: Uint8Array) => void): this {
    this.listeners.set(event, listener);
    return this;
  }

  send(bytes: Uint8Array): void {
    if (!this.closed) this.listeners.get('data')!(bytes);
  }

  write(bytes: Uint8Array): boolean {
    for (const { type, payload } of this.frames.read(bytes)) {
      const sent = type === 1 ? decodeMethod(payload) : undefined;
      if (sent?.name === 'connection.close' || sent?.name === 'channel.close') this.codes.push(sent.args.replyCode);
    }
    return true;
  }

  end(): void {
    this.destroy();
  }

  destroy(): void {
    if (this.closed) return;
    this.closed = true;
    queueMicrotask(() => this.listeners.get('close')!(new Uint8Array(0)));
  }

  pause(): void {}
  resume(): void {}
}

function handshake(): Uint8Array[] {
  const login = { mechanism: 'PLAIN', response: '\0guest\0guest', locale: 'en_US' };
  return [
    HEADER,
    method(0, 'connection.start-ok', { clientProperties: EMPTY_TABLE, ...login }),
    method(0, 'connection.tune-ok', { channelMax: 2047, frameMax: 4096, heartbeat: 0 }),
    method(0, 'connection.open', { virtualHost: '/' }),
  ];
}

/** Returns a random method, publish or raw frame for a channel. */
function randomFrame(random: () => number, channel: number): Uint8Array {
  const queue = pick(random, ['', 'q', 'r', 'amq.rabbitmq.reply-to']);
  const exchange = pick(random, ['', 'x', 'amq.topic', 'amq.headers']);
  const deliveryTag = below(random, 6);
  const noAck = random() < 0.5;
  const bits = { multiple: random() < 0.3, requeue: random() < 0.5 };
  const flags = { passive: random() < 0.2, ...durable };
  const binding = { exchange, routingKey: pick(random, ['', '#', 'a.*']), arguments: args };
  const consumer = { consumerTag: pick(random, ['', 'c']), noLocal: false, exclusive: random() < 0.2, noWait: false };
  return pick<() => Uint8Array>(random, [
    () => method(channel, 'channel.open', {}),
    () => method(channel, 'exchange.declare', { exchange, type: 'topic', internal: false, ...flags, arguments: args }),
    () => method(channel, 'queue.declare', { queue, exclusive: random() < 0.3, ...flags, arguments: args }),
    () => method(channel, 'queue.bind', { queue, noWait: false, ...binding }),
    () => method(channel, 'queue.unbind', { queue, ...binding }),
    () => method(channel, 'queue.delete', { queue, ifUnused: false, ifEmpty: false, noWait: false }),
    () => method(channel, 'basic.qos', { prefetchSize: 0, prefetchCount: below(random, 4), global: random() < 0.5 }),
    () => method(channel, 'basic.consume', { queue, noAck, ...consumer, arguments: EMPTY_TABLE }),
    () => method(channel, 'basic.get', { queue, noAck }),
    () => method(channel, 'basic.ack', { deliveryTag, multiple: bits.multiple }),
    () => method(channel, 'basic.nack', { deliveryTag, ...bits }),
    () => method(channel, 'basic.recover', { requeue: true }),
    () => method(channel, 'confirm.select', { noWait: false }),
    () => method(channel, 'tx.select', {}),
    () => method(channel, 'tx.commit', {}),
    () => publish(channel, queue, 'a message', 4, exchange),
    () => publish(channel, queue, 'another one', 4000, exchange),
    () => frame(1 + below(random, 8), channel, randomBytes(random, below(random, 30))),
  ])();
}

/**
 * Checks that no client input causes an internal broker error, leaves a connection behind, or affects other clients.
 */
export async function fuzzAmqp(random: () => number, rounds: number): Promise<void> {
  const harness = await MemoryAmqpBroker.start();
  const faults: unknown[] = [];
  const settings: AmqpSettings = {
    broker: harness.broker,
    ...openLogins({ ...harness.queues.runtime.context(), onFault: (error) => void faults.push(error) }, () => 0),
    log: silentLog,
    version: '0',
    maxMessage: 100_000,
  };
  const other = harness.connect();
  await other.queue('other');
  for (let round = 0; round < rounds; round++) {
    const socket = new FakeSocket();
    let isOver = false;
    new AmqpConnection(socket as unknown as Socket, 'fuzz', settings, '', () => {
      isOver = true;
    });
    const greetings = handshake();
    // Mutate the handshake only rarely, so that most rounds reach the code after login.
    const changed = random() < 0.1 ? below(random, greetings.length) : -1;
    for (const [index, greeting] of greetings.entries()) {
      socket.send(index === changed ? mutate(random, greeting) : greeting);
      await harness.queues.runtime.settle();
    }
    const sent = Buffer.concat([
      method(1, 'channel.open', {}),
      ...Array.from({ length: 3 + below(random, 12) }, () =>
        randomFrame(random, random() < 0.9 ? 1 : below(random, 3)),
      ),
    ]);
    const bytes = random() < 0.5 ? sent : mutate(random, sent);
    const cut = below(random, bytes.length);
    socket.send(bytes.slice(0, cut));
    await harness.queues.runtime.settle();
    socket.send(bytes.slice(cut));
    await harness.settle();
    socket.destroy();
    await harness.settle();
    assert.deepEqual(faults, [], 'the broker had an internal error');
    assert.ok(!socket.codes.includes(INTERNAL_ERROR));
    assert.ok(isOver, 'the connection is closed');
    assert.equal(harness.broker.connections.size, 1, 'the connection is removed from the broker');
  }
  await other.fill('other', 'still here');
  assert.equal(await other.drain('other'), 'still here');
}
