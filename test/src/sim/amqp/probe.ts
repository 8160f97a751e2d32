import type { Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { EMPTY_TABLE, type FieldTable } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { method } from '../../support/amqp-frames.js';
import type { Dice, Violation } from '../../support/simulated-runtime.js';

export const CHANNEL = 1;

/** The open channel and the simulator services that a probe uses. */
export interface ProbeChannel {
  readonly dice: Dice;
  send(...frames: readonly Uint8Array[]): void;
  later(delay: number, run: () => void): void;
  fail(violation: Violation): void;
}

/** A client that has its own connection and queues, and can therefore check the broker's answers exactly. */
export interface Probe {
  readonly done: boolean;
  readonly delivered: number;
  start(): void;
  onMethod(said: Method, body: string): void;
}

/** Returns encoders for the methods that address one queue. The consumer tag is the name of the queue. */
export function queueFrames(queue: string) {
  const flags = { queue, exclusive: false, noWait: false, arguments: EMPTY_TABLE };
  const declaration = { ...flags, passive: false, durable: false, autoDelete: false };
  return {
    declare: (durable: boolean, args: FieldTable) =>
      method(CHANNEL, 'queue.declare', { ...declaration, durable, arguments: args }),
    count: () => method(CHANNEL, 'queue.declare', { ...declaration, passive: true }),
    purge: () => method(CHANNEL, 'queue.purge', { queue, noWait: false }),
    get: () => method(CHANNEL, 'basic.get', { queue, noAck: true }),
    consume: (noAck: boolean) =>
      method(CHANNEL, 'basic.consume', { ...flags, consumerTag: queue, noLocal: false, noAck }),
  };
}
