import type { QueueName } from '../queues/declaration.js';

/**
 * The responses that a stream keeps for late joiners (rule 9).
 * @internal
 */
export type Keep =
  | { mode: 'none' }
  | { mode: 'last' }
  | { mode: 'lastPerKey'; max: number }
  | { mode: 'ring'; size: number };

/**
 * What happens to a subscriber's responses over the bound of its outbox (PROTOCOL.md §6).
 * @internal
 */
export type Overflow = 'dropOldest' | 'latest' | 'disconnect' | 'block';
/** @internal */
export const overflows: readonly Overflow[] = ['dropOldest', 'latest', 'disconnect', 'block'];

/**
 * One entry of the forwarding table: a service code, or a range of them, and how its streams live. Times are
 * milliseconds. Plain data: two definitions are the same service exactly if they are deeply equal.
 * @internal
 */
export interface ServiceDefinition {
  /** First and last code of the range, equal for a single code. The narrowest range with a code serves it. */
  readonly from: number;
  readonly to: number;
  readonly name: string;
  /**
   * `dynamic`: whoever dials in and OFFERs the code. Otherwise addresses that the dispatcher dials, in order of
   * preference; that of another dispatcher as `relayName` writes it.
   */
  readonly providers: 'dynamic' | readonly string[];
  /** Name of a send handler: `failover`, `roundRobin`, `hash`, `all` or one of `modules.sendHandlers`. */
  readonly sendHandler: string;
  /** Names of return handlers a subscriber may ask for; the first is the default. */
  readonly returnHandlers: readonly string[];
  /** Overflow policies a subscriber may ask for; the first is the default. */
  readonly overflow: readonly Overflow[];
  /** Wait for an answer before a REQUEST is sent again (rule 3), and the bound to which the wait doubles. */
  readonly resendAfter: number;
  readonly resendCap: number;
  /**
   * Silence before a live stream is probed (0: never), and the number of unanswered probes that make it stale (rule 5).
   */
  readonly probeAfter: number;
  readonly probeMisses: number;
  /** Bound of the unanswered requests of each provider (rule 4). */
  readonly requestWindow: number;
  /** How long the upstream subscription outlives the last subscriber (rule 8). */
  readonly linger: number;
  readonly keep: Keep;
  /** Messages a second per key of the return handler `latest` where the subscriber names no rate. */
  readonly latestRate: number;
  readonly limits: {
    readonly maxStreams: number;
    readonly maxSubscribers: number;
    /** Bytes of params in a request. */
    readonly maxParams: number;
    /** Bytes that one stream keeps for late joiners. */
    readonly maxKept: number;
  };
  /** Name of one of `modules.onProbe`, or empty. */
  readonly onProbe: string;
  /** In a cluster: each node asks providers for itself. Undefined: the owner asks for all. */
  readonly upstream?: 'each';
  /** Where responses are written to, if they are recorded. */
  readonly record?: RecordDefinition;
}

/** @internal */
export interface RecordDefinition {
  /** Service code of a queue; undefined with `exchange`. */
  readonly queue?: number | undefined;
  /** An exchange of AMQP clients. The key of a response is its routing key. */
  readonly exchange?: QueueName | undefined;
  /** Params of the requests that are recorded even if nobody subscribes. */
  readonly params: readonly unknown[];
}
