// Remembers why gates have refused requests, for the audit log, the console and the problem list.
import type { Peer } from '../../peers/peer.js';
import type { Ending } from '../../providers/upstream.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';

/** @limit Refused requests that a session's `authorization` lists | {count} | The others are not shown. */
const MAX_REFUSALS = 10;
/** Time after its last error for which an authorizer counts as failing, in ms. */
const FAILING_FOR = 60_000;

export interface NotedRefusal {
  readonly code: number;
  /** The params of the decision. */
  readonly decision: string;
  readonly reason: string;
  readonly at: number;
}

/** The errors of an authorizer that has made no decision since. */
export interface Failure {
  readonly since: number;
  readonly at: number;
  readonly reason: string;
}

const refusals = new WeakMap<Peer, NotedRefusal[]>();
const failures = new WeakMap<Service, Failure>();

export function noteRefusal(
  peer: Peer,
  code: number,
  decision: Stream,
  { code: error, message: reason }: Ending,
): void {
  const { service, params, core } = decision;
  const at = core.now();
  const others = refusalsOf(peer).filter((each) => each.code !== code || each.decision !== params);
  refusals.set(peer, [{ code, decision: params, reason, at }, ...others].slice(0, MAX_REFUSALS));
  if (error === 'FORBIDDEN') core.audit.note(peer.subject, 'subscribe', `${code} by ${service.definition.name}`, error);
  else if (error !== 'PARAMS_INVALID') failures.set(service, { since: failureOf(service)?.since ?? at, at, reason });
}

export function noteDecision({ service }: Stream): void {
  failures.delete(service);
}

/** Returns a session's latest refusals, newest first. */
export const refusalsOf = (peer: Peer): readonly NotedRefusal[] => refusals.get(peer) ?? [];

export function failureOf(authorizer: Service): Failure | undefined {
  const failure = failures.get(authorizer);
  return failure !== undefined && authorizer.core.now() - failure.at < FAILING_FOR ? failure : undefined;
}
