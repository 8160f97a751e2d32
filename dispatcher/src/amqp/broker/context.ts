import type { Log, Random } from '@trunkline/proto';
import type { Queues } from '../../queues/index.js';
import type { AmqpQueue } from './queues/amqp-queue.js';
import type { DeadLetters } from './queues/dead-letters.js';

/** Bounds of the broker. Beyond one of them a declaration is refused with PRECONDITION_FAILED. */
export interface BrokerLimits {
  readonly vhosts: number;
  /** Of one virtual host, as all below. */
  readonly exchanges: number;
  readonly queues: number;
  readonly bindings: number;
  readonly policies: number;
}

export const brokerLimits: BrokerLimits = {
  vhosts: 1000,
  exchanges: 100_000,
  queues: 100_000,
  bindings: 1_000_000,
  policies: 1000,
};

/** What virtual hosts share. */
export interface BrokerContext {
  readonly queues: Queues;
  readonly random: Random;
  readonly log: Log;
  readonly deadLetters: DeadLetters;
  /** Queues of AMQP clients by the service codes of their queues in the engine. */
  readonly owners: Map<number, AmqpQueue>;
  /** Resolves when all records so far are stored. @throws AmqpError RESOURCE_ERROR */
  stored(): Promise<void>;
  /** Writes a record with the next commit, or with `null` deletes it. */
  record(key: string, bytes: Uint8Array | null): void;
  /** The number of a new binding's record. */
  nextBinding(): number;
  /** A service code for a new queue. @throws AmqpError PRECONDITION_FAILED: all are in use */
  takeCode(place: string): number;
  /**
   * @param count how many there are already
   * @throws AmqpError PRECONDITION_FAILED
   */
  limit(what: keyof BrokerLimits, count: number, place: string): void;
}
