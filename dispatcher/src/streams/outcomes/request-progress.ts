// Follows a client's request to its one outcome. Each function handles an event of the request.
import { payload } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { type Ending, isSuccess } from '../../providers/upstream.js';
import { hasNoProvider } from '../status/notices.js';
import type { Stream } from '../stream.js';

/** Time after which a request that still awaits its provider is unanswered, in ms. */
export const UNANSWERED_AFTER = 5000;

/**
 * - `subscribing`: a subscription awaits its acceptance. That ends its wait, because a stream may be quiet.
 * - `subscribed`: it has been accepted, and can still fail before its first response.
 * - `calling`: a call awaits its first response.
 * - `reading`: the same for a read of a value, which a quiet stream may lack. A relay's call may be such a read.
 * - `receiving`: a call or read has had a response, and can still fail or time out.
 * - `streaming`: a subscription has had a response, which is its outcome. An early error still counts toward `ErrorShare`.
 * - `counted`: the outcome has been recorded, or another node records it.
 */
export type RequestStage = 'subscribing' | 'subscribed' | 'calling' | 'reading' | 'receiving' | 'streaming' | 'counted';

export const hasOutcome = ({ stage }: RequestProgress): boolean => stage === 'counted' || stage === 'streaming';

export interface RequestProgress {
  stage: RequestStage;
  askedAt: number;
}

export type RequestEvent = (request: RequestProgress, stream: Stream) => void;

export function firstStage(peer: Peer, { call, start }: payload.Request): RequestStage {
  if (call !== true) return 'subscribing';
  return start.from === payload.StartFrom.LIVE && !peer.isDownstream ? 'calling' : 'reading';
}

function endWait(request: RequestProgress, { core, service }: Stream, next: RequestStage): void {
  const now = core.roughNow();
  service.totals.outcomes.responded(now, now - request.askedAt);
  request.stage = next;
}

function answer(request: RequestProgress, { core, service }: Stream): void {
  const now = core.roughNow();
  service.totals.outcomes.answer(now);
  if (request.stage !== 'subscribed') service.totals.errorShare.served(now);
  request.stage = request.stage === 'subscribed' ? 'streaming' : 'counted';
}

export function requestAccepted(request: RequestProgress, stream: Stream): void {
  if (request.stage !== 'subscribing') return;
  endWait(request, stream, 'subscribed');
  stream.service.totals.errorShare.served(stream.core.roughNow());
}

export function requestResponded(request: RequestProgress, stream: Stream): void {
  const { stage } = request;
  if (stage === 'subscribed') answer(request, stream);
  else if (stage === 'calling' || stage === 'reading') endWait(request, stream, 'receiving');
}

export function requestEnded(request: RequestProgress, stream: Stream, ending: Ending): void {
  if (request.stage === 'streaming' && !isSuccess(ending)) fail(request, stream, ending);
  if (hasOutcome(request)) return;
  if (isSuccess(ending)) {
    if (request.stage !== 'receiving' && request.stage !== 'subscribed') endWait(request, stream, 'receiving');
    answer(request, stream);
    return;
  }
  const isOverdue = ending.code === 'TIMEOUT' || stream.command?.hasFinished === false;
  if (isOverdue) stream.service.totals.lackedProvider = ending.code === 'NOT_PROVIDED';
  stream.service.totals.outcomes.fail(stream.core.roughNow(), ending.code, isOverdue);
  fail(request, stream, ending);
}

const TIMED_OUT = { code: 'TIMEOUT' } as const;

function fail(request: RequestProgress, { service }: Stream, error: Ending | typeof TIMED_OUT): void {
  const wasServed = request.stage === 'subscribed' || request.stage === 'streaming';
  service.totals.errorShare.failed(service, error, wasServed ? request.askedAt : undefined);
  request.stage = 'counted';
}

/** @param isRelayed Whether an edge asks, which also tries central dispatchers that have no provider. */
export function requestTimedOut(request: RequestProgress, stream: Stream, isRelayed = false): void {
  const { core, service } = stream;
  service.totals.timedOutAt = core.roughNow();
  if (hasOutcome(request)) return;
  service.totals.lackedProvider = hasNoProvider(stream);
  service.totals.outcomes.leaveUnanswered(core.roughNow());
  if (isRelayed && service.totals.lackedProvider) request.stage = 'counted';
  else fail(request, stream, TIMED_OUT);
}

/** A missing provider does not count, because an edge routinely asks central dispatchers that have none. */
const awaitsProvider = ({ status, served, missing }: Stream): boolean =>
  status === 'pending' && served && missing !== 'NOT_PROVIDED';

export function requestLeft(request: RequestProgress, stream: Stream): void {
  const { stage, askedAt } = request;
  if (hasOutcome(request)) return;
  const waited = stream.core.roughNow() - askedAt;
  const isOverdue = waited >= UNANSWERED_AFTER && (stage === 'calling' || awaitsProvider(stream));
  // A complete table answers a read also by having no such row.
  const lacksRow = stage === 'reading' && stream.isTable && stream.completeness?.isLoading === false;
  if (stage === 'subscribed' || stage === 'receiving' || lacksRow) answer(request, stream);
  else if (isOverdue) requestTimedOut(request, stream);
  else {
    const { totals } = stream.service;
    if (stage === 'calling') {
      totals.lackedProvider = hasNoProvider(stream);
      totals.outcomes.cancelCall(stream.core.roughNow());
    } else totals.outcomes.cancel();
    request.stage = 'counted';
  }
}
