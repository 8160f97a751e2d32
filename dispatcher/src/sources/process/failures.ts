// What a failure means for a stream, for every kind of source.
import type { Backoff } from '../../options/backoff.js';
import type { Verdict } from './error-rules.js';
import { networkError } from './network/transport.js';

/** The options of a service that decide whether its request may be sent again. */
export interface Repeatable {
  readonly once?: boolean | undefined;
  /** The service's `retry`, unless it has the default. */
  readonly retry?: Backoff | false | undefined;
}

/**
 * - `retry`: the stream is stale, and the source tries again with backoff.
 * - `refuse`: the request is invalid, and the stream ends with `REFUSED`.
 * - `fail`: the request must not be sent again, and the stream ends with the error.
 */
export type Reaction = 'retry' | 'refuse' | 'fail';

/** @param hasWorked Whether the request or topic has had data, also before a reload or a takeover. */
export function reactionTo(verdict: Verdict, hasWorked: boolean, { once, retry }: Repeatable = {}): Reaction {
  const { action, topic } = verdict;
  if (action === 'refuse') return hasWorked && topic !== undefined ? 'retry' : 'refuse';
  if (action === 'doubt' && !hasWorked) return 'refuse';
  return once && retry === false && !isSafeToRepeat(verdict) ? 'fail' : 'retry';
}

/** Whether the source has throttled the request or has never received it, or a rule declares that it can be repeated. */
function isSafeToRepeat({ action, status = 0, isByRule, isUnreachable, hasActed }: Verdict): boolean {
  if (hasActed) return false;
  // A server error can follow the work, whatever its rate limit headers say.
  return (action === 'pause' && status < 500) || isUnreachable === true || isByRule === true;
}

/** The options of a service that decide whether one request or connection serves several users. */
export interface Sharing {
  readonly kind: string;
  readonly perUser?: true;
  readonly batch?: unknown;
  readonly topic?: unknown;
}

/**
 * Returns the part of a reason that the subscribers of a service may read. The upstream's text about a shared request
 * can concern another user. It follows a colon, as in "api: the source reported: …", or is the whole of a refusal.
 */
export function shownReason({ kind, perUser, batch, topic }: Sharing, reason: string, isRefusal = false): string {
  if (!perUser || (kind !== 'websocket' && (batch ?? topic) === undefined)) return reason;
  const [source, problem, ...details] = reason.split(': ');
  if (isRefusal) return `${source}: the source refused the request`;
  return details.length === 0 ? reason : `${source}: ${problem}: (hidden)`;
}

/** Returns the verdict for an exception of a request or connection. */
export function verdictOf(error: unknown, what?: string): Verdict {
  const { message, isUnreachable } = networkError(error, what);
  return { action: 'retry', problem: message, isUnreachable };
}
