// What a failure means for a stream, for every kind of source.
import type { Backoff } from '../../options/backoff.js';
import type { SourceRequest } from '../module.js';
import type { Verdict } from './error-rules.js';
import { networkError } from './network/transport.js';

/** The options of a service that decide whether its request may be sent again. */
export interface Repeatable {
  readonly once?: boolean | undefined;
  /** The service's `retry`, unless it has the default. */
  readonly retry?: Backoff | false | undefined;
  /** Whether `retry` is off only because a module may change the method. */
  readonly repeatsReads?: true;
}

export const isUnrepeatable = ({ once, retry }: Repeatable = {}): boolean => once === true && retry === false;

/**
 * What the requests that were sent for one response may have changed.
 * - `none`: all had a safe method (RFC 9110, section 9.2.1).
 * - `possible`: one had another method.
 * - `done`: the upstream has carried that one out, and then redirected it or led to a further page.
 */
export type Effect = 'none' | 'possible' | 'done';

/** Returns the effect once a request is sent, with the method that the module has given it. */
export const effectAfter = (effect: Effect, { method }: SourceRequest): Effect =>
  effect === 'none' && !/^(GET|HEAD|OPTIONS)$/i.test(method) ? 'possible' : effect;

/**
 * - `retry`: the stream is stale, and the source tries again with backoff.
 * - `refuse`: the request is invalid, and the stream ends with `REFUSED`.
 * - `fail`: the request must not be sent again, and the stream ends with the error.
 */
export type Reaction = 'retry' | 'refuse' | 'fail';

/** @param hasWorked Whether the request or topic has had data, also before a reload or a takeover. */
export function reactionTo(verdict: Verdict, hasWorked: boolean, service: Repeatable = {}, effect?: Effect): Reaction {
  const { action, topic } = verdict;
  const mayRepeat = !isUnrepeatable(service) || (service.repeatsReads && effect === 'none');
  if (!mayRepeat && effect === 'done') return 'fail';
  if (action === 'refuse') return hasWorked && topic !== undefined ? 'retry' : 'refuse';
  if (action === 'doubt' && !hasWorked) return 'refuse';
  return mayRepeat || isSafeToRepeat(verdict) ? 'retry' : 'fail';
}

/** Whether the source has throttled the request or has never received it, or a rule declares that it can be repeated. */
function isSafeToRepeat({ action, status = 0, isByRule, isUnreachable }: Verdict): boolean {
  // A server error can follow the work, whatever its rate limit headers say.
  return (action === 'pause' && status < 500) || isUnreachable === true || isByRule === true;
}

/** The options of a service that decide whether one request or connection serves several users. */
interface Sharing {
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

export function verdictOf(error: unknown, what?: string): Verdict {
  const { message, isUnreachable } = networkError(error, what);
  return { action: 'retry', problem: message, isUnreachable };
}
