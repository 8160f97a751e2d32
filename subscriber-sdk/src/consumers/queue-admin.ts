import { type Lenient, TrunklineError } from '@trunkline/proto';
import type { Message } from '../message.js';
import type { RequestOptions } from '../options.js';
import { type RedriveOptions, type RedriveResult, redriveInSteps } from './redrive.js';

/** Options of a queue. They have the same names and defaults as in the configuration file. */
export interface QueueOptions {
  /**
   * Where messages are stored. `disk` requires the dispatcher's `dataDirectory`, and `memory` loses messages at a
   * restart. Cannot be changed for an existing queue. Default: `disk`.
   */
  readonly storage?: 'memory' | 'disk';
  /** Maximum number of messages in the queue. Default: no limit. */
  readonly maxMessages?: number;
  /** Maximum total size of the messages, in bytes or as a size string. Default: `"256MiB"`. */
  readonly maxBytes?: number | string;
  /** Messages older than this duration, such as `"24h"`, are dropped. Default: `"0s"` (no limit). */
  readonly maxAge?: string;
  /** How long messages that every group has processed are retained for groups created later. Default: `"0s"`. */
  readonly retain?: string;
  /** Messages older than this duration expire, and go to `deadLetter` if it is a code. Default: `"0s"` (never). */
  readonly messageTtl?: string;
  /**
   * Policy when the queue is full: `refuse` rejects the publish with QUEUE_FULL, and `dropOldest` drops the oldest
   * messages. Default: `refuse`.
   */
  readonly full?: 'dropOldest' | 'refuse';
  /**
   * Time that a handler has to acknowledge a message before it is redelivered. `"0s"` disables the timeout. Default:
   * `"30m"`.
   */
  readonly ackTimeout?: string;
  /**
   * When a message is redelivered after a failed delivery: `"immediate"`, or with exponential backoff. Default: delays
   * that double from 5 seconds to 1 hour.
   */
  readonly retry?:
    | 'immediate'
    | {
        /** Number of retries that have no delay. Default: 0. */
        readonly immediateRetries?: number;
        /** Delay before the first delayed retry. Default: `"5s"`, or `maxDelay` if that is shorter. */
        readonly initialDelay?: string;
        /** Factor by which each further delay grows, from 1 to 100. Default: 2. */
        readonly factor?: number;
        /** Longest delay. Default: `"1h"`, or `initialDelay` if that is longer. */
        readonly maxDelay?: string;
        /** Fraction by which the delays of different messages vary, from 0 to 1. Default: 0.2. */
        readonly jitter?: number;
      };
  /** Number of failed deliveries after which a message is dead-lettered. Default: 0 (no limit). */
  readonly maxDeliveries?: number;
  /**
   * Service code of the queue for failed and expired messages, or `"drop"` to delete them. By default, an automatic dead
   * letter queue keeps the failed ones, and expired ones are deleted.
   */
  readonly deadLetter?: number | 'drop';
  /** Consumer groups that exist from the start, so that the queue keeps their messages. Default: none. */
  readonly groups?: readonly string[];
  /** Limits of the window in which a message with a known `id` is recognized as a duplicate. */
  readonly deduplication?: {
    /** How long an ID is remembered. Default: `"10m"`. */
    readonly window?: string;
    /** Maximum number of remembered IDs. Above the limit, the oldest IDs are forgotten. Default: 100,000. */
    readonly maxIds?: number;
  };
  /** Maximum size of one message including its header, in bytes or as a size string. Default: `"50MiB"`. */
  readonly maxMessage?: number | string;
}

/** State of one consumer group of a queue. */
export interface GroupInfo {
  /** Name of the consumer group. */
  readonly name: string;
  /** Sequence up to which the group has processed every message. */
  readonly position: number;
  /** Backlog of the group: the number of messages that have yet to be delivered. */
  readonly waiting: number;
  /** Number of messages that are delivered but not yet acknowledged. */
  readonly outstanding: number;
  /** Number of `outstanding` messages that no handler is known to have started. Omitted if there are none. */
  readonly prefetched?: number;
  /** Number of waiting messages whose delivery delay or retry delay has not passed yet. */
  readonly delayed?: number;
  /** Number of waiting messages behind an earlier one with the same key. Omitted unless the queue has `"order": "key"`. */
  readonly held?: number;
  /** The key whose held messages have waited longest, the sequence of the message that blocks it, and that time. */
  readonly blockedKey?: { readonly key: string; readonly sequence: number; readonly blockedMs: number };
  /** Number of unfinished messages that have failed at least three delivery attempts. */
  readonly failing?: number;
  /** Whether the group has at least one connected consumer. */
  readonly online: boolean;
  /** Whether an operator has paused delivery to the group. */
  readonly paused?: boolean;
  /**
   * Connected consumers, each with its window and its numbers of unacknowledged, delivered and acknowledged messages.
   * `idle` explains why a consumer gets no messages.
   */
  readonly members: readonly { window: number; outstanding: number; delivered: number; acked: number; idle?: string }[];
  /** Filter expression of the group. Empty if the group has no filter. */
  readonly filter: string;
  /** Number of redeliveries to the group. */
  readonly redelivered: number;
  /** Number of messages that the group has dead-lettered. */
  readonly deadLettered: number;
  /** Number of messages that expired before the group processed them. */
  readonly expired: number;
}

/** State of one queue, as returned by `client.queues.list()`. */
export interface QueueInfo {
  /** Service code of the queue. */
  readonly code: number;
  /** Display name of the queue. */
  readonly name: string;
  /** Who declared the queue. `admin` and `amqp` do so at run time, and `dispatcher` marks an automatic dead letter queue. */
  readonly declaredBy: 'configuration' | 'admin' | 'amqp' | 'dispatcher';
  /** Code of the queue that `deadLetter` names, or else of the automatic dead letter queue once it exists. Otherwise 0. */
  readonly deadLetterQueue?: number;
  /** For an automatic dead letter queue, the code of the queue that it belongs to. Otherwise 0. */
  readonly origin?: number;
  /** Whether the queue was removed from the configuration. Its messages are kept, but clients cannot reach them. */
  readonly orphaned?: boolean;
  /** Where the queue's messages are stored. */
  readonly storage: 'memory' | 'disk';
  /** Number of messages in the queue. */
  readonly messages: number;
  /** Total size of the messages in the queue, in bytes. */
  readonly bytes: number;
  /** Sequence of the oldest message. */
  readonly first: number;
  /** Sequence of the newest message. */
  readonly last: number;
  /** Age of the oldest message in milliseconds, or 0 if the queue is empty. */
  readonly oldestAgeMs: number;
  /** Consumer groups of the queue. */
  readonly groups: readonly GroupInfo[];
  /** Number of consumers without a group. */
  readonly privateConsumers: number;
}

/**
 * A message returned by `client.queues.peek()`. Depending on its format, the body is in the `body`, `text` or `hex`
 * field. Integers beyond ±(2^53-1) are bigints.
 */
export interface PeekedMessage {
  /** Sequence of the message in the queue. */
  readonly sequence: number;
  /** Time since the message was stored, in milliseconds. */
  readonly ageMs: number;
  /** Time at which the message was stored, in milliseconds since the Unix epoch. */
  readonly publishedAt?: number;
  /** ID set by the publisher. */
  readonly id?: string;
  /** Tag set by the publisher. */
  readonly tag?: string;
  /** Key set by the publisher. */
  readonly key?: string;
  /** Attributes set by the publisher. */
  readonly attrs?: Readonly<Record<string, unknown>>;
  /** Content type set by the publisher. */
  readonly contentType?: string;
  /** Time to live set by the publisher, in milliseconds. */
  readonly ttlMs?: number;
  /** Delivery delay set by the publisher, in milliseconds. */
  readonly delayMs?: number;
  /** Parsed body of a JSON message. */
  readonly body?: unknown;
  /** Body of a text message. */
  readonly text?: string;
  /** Body of a binary message, in hexadecimal. */
  readonly hex?: string;
  /** Size of the body in bytes. Set only for a body larger than 1 MiB, in which case `hex` holds just the beginning. */
  readonly size?: number;
}

type AdminRequest = (code: number, options: Lenient<RequestOptions>) => Promise<Message>;

/**
 * Declares, inspects and changes the dispatcher's queues. Available as `client.queues`. A method that changes a queue
 * resolves once the change is stored.
 *
 * Every method can reject with a TrunklineError: UNKNOWN_SERVICE, PARAMS_INVALID, OPTION_INVALID, STORE_FULL,
 * STORE_FAILED, TIMEOUT or CLOSED. `purge`, `remove`, `redeliver`, `delete` and `deleteGroup` are not resent after a
 * reconnect. They reject with DISCONNECTED, and may have taken effect.
 */
export class QueueAdmin {
  /** @internal Use `client.queues` instead of creating an instance. */
  constructor(
    private readonly request: AdminRequest,
    private readonly warn?: (fields: object, text: string) => void,
  ) {}

  private async call<T>(params: object): Promise<T> {
    return (await this.request(0, { params })).json() as T;
  }

  /**
   * Declares a queue, or replaces all of its options if it already exists. The declaration survives dispatcher restarts.
   * Rejects with OPTION_INVALID if the new options would delete stored messages, other than by a size limit in `options`.
   * @param name Display name of the queue.
   * @param terms With `discard`, the options apply even if they delete stored messages.
   */
  async declare(
    code: number,
    options: Lenient<QueueOptions> = {},
    name?: string,
    terms?: Lenient<{ readonly discard?: boolean }>,
  ): Promise<void> {
    const optional = { ...(name !== undefined && { name }), ...(terms?.discard === true && { discard: true }) };
    await this.call({ do: 'declareQueue', code, options, ...optional });
  }

  /** Deletes a queue with its messages, groups and automatic dead letter queue. Resolves with false if the queue does not exist. */
  async delete(code: number): Promise<boolean> {
    return (await this.call<{ deleted: boolean }>({ do: 'deleteQueue', code })).deleted;
  }

  /**
   * Deletes a consumer group and its position, so that the queue no longer keeps messages for the group. Rejects with
   * PARAMS_INVALID if the group does not exist, as do the other methods for a group.
   */
  async deleteGroup(code: number, group: string): Promise<boolean> {
    return (await this.call<{ deleted: boolean }>({ do: 'deleteGroup', code, group })).deleted;
  }

  /**
   * Pauses delivery to a consumer group until `resumeGroup` is called, even across restarts. Resolves with false if the
   * group was already paused.
   */
  async pauseGroup(code: number, group: string): Promise<boolean> {
    return (await this.call<{ changed: boolean }>({ do: 'pauseGroup', code, group })).changed;
  }

  /** Resumes delivery to a paused consumer group. Resolves with false if the group was not paused. */
  async resumeGroup(code: number, group: string): Promise<boolean> {
    return (await this.call<{ changed: boolean }>({ do: 'resumeGroup', code, group })).changed;
  }

  /**
   * Deletes all messages of a queue and resolves with their number. Await earlier publishes first. To delete only some,
   * call `purgeMatching`.
   */
  purge(code: number): Promise<number>;
  async purge(code: number, options?: { readonly filter?: unknown; readonly dryRun?: unknown }): Promise<number> {
    // No compiler stops a JavaScript program that expects these options to spare messages.
    if (typeof options === 'object' && options !== null && ((options.filter ?? '') !== '' || options.dryRun))
      throw TrunklineError.ofCall(
        'OPTION_INVALID',
        'purge deletes all messages, and takes no options: use purgeMatching',
      );
    return (await this.call<{ purged: number }>({ do: 'purge', code })).purged;
  }

  /** Deletes one message and frees its ID. Resolves with false if the queue has no message with this sequence. */
  async remove(code: number, sequence: number): Promise<boolean> {
    return (await this.call<{ removed: boolean }>({ do: 'remove', code, sequence })).removed;
  }

  /** Redelivers a consumer group's unacknowledged messages and delayed retries now, and resolves with their number. */
  async redeliver(code: number, group: string): Promise<number> {
    return (await this.call<{ redelivered: number }>({ do: 'redeliver', code, group })).redelivered;
  }

  /**
   * Moves dead letters back to their original queues, where only the consumer group that failed a message receives it.
   * With `options.to`, moves them to that queue instead. The result's `warnings` are also logged.
   * @param code Service code of a dead letter queue, or of a queue whose dead letters are to be moved.
   * @throws TrunklineError FILTER_INVALID, or QUEUE_FULL if an original queue is full. Each message is then in exactly
   * one of the two queues, so the call can be repeated.
   */
  async redrive(code: number, options: Lenient<RedriveOptions> = {}): Promise<RedriveResult> {
    const result = await redriveInSteps((params) => this.call(params), code, options);
    for (const warning of result.warnings ?? []) this.warn?.({ code }, warning);
    return result;
  }

  /**
   * Reads messages without consuming them: up to `limit` messages (default 10, maximum 1000) after the sequence
   * `after`.
   */
  async peek(
    code: number,
    options: Lenient<{ after?: number; limit?: number }> = {},
  ): Promise<readonly PeekedMessage[]> {
    return (await this.call<{ items: PeekedMessage[] }>({ do: 'peek', code, exact: true, ...options })).items;
  }

  /** Lists all queues with their consumer groups. */
  async list(): Promise<readonly QueueInfo[]> {
    const queues: QueueInfo[] = [];
    for (let after: number | undefined = 0; after !== undefined;) {
      const page: { items: QueueInfo[]; next?: number } = await this.call({ show: 'queues', after });
      queues.push(...page.items);
      after = page.next;
    }
    return queues;
  }
}
