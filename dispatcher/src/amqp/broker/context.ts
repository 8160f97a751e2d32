import type { Log, Random } from '@trunkline/proto/internal';
import type { Queues } from '../../queues/index.js';
import type { AmqpQueue } from './queues/amqp-queue.js';
import type { DeadLetters } from './queues/dead-letters.js';

/** Broker limits. A declaration that would exceed a limit is rejected with PRECONDITION_FAILED. */
export interface BrokerLimits {
  readonly vhosts: number;
  /** Maximum number of exchanges per virtual host. The following limits also apply per virtual host. */
  readonly exchanges: number;
  readonly queues: number;
  readonly bindings: number;
  readonly policies: number;
}

/**
 * @commonLimit Virtual hosts | {count brokerLimits.vhosts}, each with {count brokerLimits.exchanges} exchanges,
 * {count brokerLimits.queues} queues and {count brokerLimits.bindings} bindings | Error 406
 */
export const brokerLimits: BrokerLimits = {
  vhosts: 1000,
  exchanges: 100_000,
  queues: 100_000,
  bindings: 1_000_000,
  policies: 1000,
};

/** Broker state and services shared by all virtual hosts. */
export interface BrokerContext {
  readonly queues: Queues;
  readonly random: Random;
  readonly log: Log;
  readonly deadLetters: DeadLetters;
  /** Why quorum queues cannot be declared, or undefined if they can. */
  readonly quorumRefusal: string | undefined;
  /** AMQP queues, keyed by the service code of each Trunkline queue that stores their messages. */
  readonly owners: Map<number, AmqpQueue>;
  /**
   * Resolves when all records written so far are stored.
   * @throws AmqpError RESOURCE_ERROR
   */
  stored(): Promise<void>;
  /** Writes a record in the next commit, or deletes the record if `bytes` is null. */
  record(key: string, bytes: Uint8Array | null): void;
  /** Allocates the record ID for a new binding. */
  nextBinding(): number;
  /**
   * Allocates a service code for a new queue.
   * @throws AmqpError PRECONDITION_FAILED if all codes are in use.
   */
  takeCode(place: string): number;
  /**
   * Checks that one more object of a kind may be declared.
   * @param count Number of existing objects.
   * @throws AmqpError PRECONDITION_FAILED
   */
  limit(what: keyof BrokerLimits, count: number, place: string): void;
}
