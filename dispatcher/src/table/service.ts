import type { QueueName } from '../queues/declaration.js';
import type { Backoff } from '../queues/options.js';

/**
 * Which responses a stream retains for late subscribers (protocol rule 9).
 * @internal
 */
export type Keep =
  | { mode: 'none' }
  | { mode: 'last' }
  | { mode: 'lastPerKey'; max: number }
  | { mode: 'ring'; size: number };

/**
 * The policy that applies when a subscriber's outbox is full (PROTOCOL.md §6).
 * @internal
 */
export type Overflow = 'dropOldest' | 'latest' | 'disconnect' | 'block';
/** @internal */
export const overflows: readonly Overflow[] = ['dropOldest', 'latest', 'disconnect', 'block'];

/**
 * One entry of the forwarding table: a service code or code range, with the options for its streams. Durations are in
 * ms. Definitions are plain data and are compared by deep equality.
 * @internal
 */
export interface ServiceDefinition {
  /** First code of the range, equal to `to` for a single code. The narrowest range that contains a code serves it. */
  readonly from: number;
  readonly to: number;
  readonly name: string;
  /**
   * Either `dynamic`, for providers that connect and offer the code, or the addresses of static providers in order of
   * preference. Upstream dispatchers are listed in the form that `relayName` returns.
   */
  readonly providers: 'dynamic' | readonly string[];
  /** Name of a send handler: `failover`, `roundRobin`, `hash`, `all` or one of `modules.sendHandlers`. */
  readonly sendHandler: string;
  /** Names of the return handlers that subscribers may request. The first is the default. */
  readonly returnHandlers: readonly string[];
  /** The overflow policies that subscribers may request. The first is the default. */
  readonly overflow: readonly Overflow[];
  /** Initial delay before resending an unanswered REQUEST (protocol rule 3). The delay doubles up to `resendCap`. */
  readonly resendAfter: number;
  readonly resendCap: number;
  /**
   * Idle time before a live stream is probed, or 0 for never. After `probeMisses` unanswered probes, the stream becomes
   * stale (protocol rule 5).
   */
  readonly probeAfter: number;
  readonly probeMisses: number;
  /** Maximum number of unanswered requests per provider (protocol rule 4). */
  readonly requestWindow: number;
  /** How long an upstream subscription stays open after its last subscriber leaves (protocol rule 8). */
  readonly linger: number;
  readonly keep: Keep;
  /** Default rate of the `latest` return handler, in messages per second and key. */
  readonly latestRate: number;
  readonly limits: {
    readonly maxStreams: number;
    readonly maxSubscribers: number;
    /** Maximum size of a request's params, in bytes. */
    readonly maxParams: number;
    /** Maximum size of the responses that one stream retains, in bytes. */
    readonly maxKept: number;
  };
  /** Name of the probe listener from `modules.onProbe`, or an empty string for none. */
  readonly onProbe: string;
  /** With `each`, every cluster node subscribes at providers itself. By default, only the owner node subscribes. */
  readonly upstream?: 'each';
  /** Time without a response after which a stream becomes stale. Undefined for never. */
  readonly staleAfter?: number;
  /** Backoff for requesting a stream again after a retryable refusal or end. If undefined, the stream ends instead. */
  readonly retry?: Backoff;
  /** How long the answer of a completed stream serves equal requests. Undefined for no caching. */
  readonly cache?: number;
  /** JSON Schema for the params of requests. If undefined, params are opaque bytes. */
  readonly params?: object;
  /** The queue or exchange into which responses are recorded, if any. */
  readonly record?: RecordDefinition;
}

/** @internal */
export interface RecordDefinition {
  /** Service code of the target queue. Undefined if `exchange` is set. */
  readonly queue?: number | undefined;
  /** The target AMQP exchange. Each response's key becomes its routing key. */
  readonly exchange?: QueueName | undefined;
  /** Params of the streams that are recorded even when they have no subscribers. */
  readonly params: readonly unknown[];
}
