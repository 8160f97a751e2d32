// The only place that decides how a request continues from its start position (PROTOCOL.md §7.5, §18.4 and §37).
import { payload, sameBytes } from '@trunkline/proto/internal';

const { KEPT, LIVE, AFTER } = payload.StartFrom;

export type Loss = Omit<payload.Gap, 'reason' | 'request'>;

/** `after` is the sequence number after which the subscriber needs responses. */
export type Resumption =
  /** The request has been accepted before, and needs nothing but another ACCEPTED. */
  | { readonly kind: 'duplicate'; readonly after: 0 }
  /** The request has no position, or one in another epoch. */
  | { readonly kind: 'fresh'; readonly after: 0 }
  /** The subscriber misses nothing. */
  | { readonly kind: 'resumed'; readonly after: number }
  /** The retained changes bring a client's table to the state that it would have without the interruption. */
  | { readonly kind: 'continuedTable'; readonly after: number }
  /** The subscriber continues after a gap. `loss` is undefined if sequence numbers cannot describe the gap. */
  | { readonly kind: 'lost'; readonly after: number; readonly loss: Loss | undefined };

/** A stream as one subscriber sees it. */
export interface ResumeFacts {
  readonly isDuplicate: boolean;
  readonly epoch: Uint8Array;
  readonly sequence: number;
  /** Whether a LIVE start can carry a position (M-117). */
  readonly takesPositions: boolean;
  /** The ID with which a client's table resumes, and the oldest base since which every change and removal is known. */
  readonly table: { readonly copy: Uint8Array; readonly knownSince: number } | undefined;
  /** The stream's sequence number at its last interruption that took none, or -1. */
  readonly interruptedAt: number;
  /** Whether the subscriber has no response yet, and is about to receive a repeated run from its beginning. */
  readonly precedesRun?: boolean;
  /** The furthest position from which the subscriber can wait for the stream to catch up. Default: any. */
  readonly furthest?: number;
  /** Returns the responses after the start position that cannot be replayed. This may scan the history. */
  loss(): Loss | undefined;
}

const DUPLICATE: Resumption = { kind: 'duplicate', after: 0 };
const FRESH: Resumption = { kind: 'fresh', after: 0 };

export function decideResumption(start: payload.Start, facts: ResumeFacts): Resumption {
  if (facts.isDuplicate) return DUPLICATE;
  const { from, sequence: after, epoch } = start;
  if (from === KEPT) return continuesTable(start, facts) ? { kind: 'continuedTable', after } : FRESH;
  if (!hasPosition(start, facts)) return FRESH;
  if (facts.precedesRun) return { kind: 'resumed', after };
  if (epoch.length > 0 && after > (facts.furthest ?? after)) return { kind: 'lost', after, loss: undefined };
  const loss = facts.loss();
  // Without an epoch, position 0 asks for everything that is retained, and the subscriber has not been away.
  const wasAway = after > 0 || epoch.length > 0;
  const isLost = loss !== undefined || (wasAway && after <= facts.interruptedAt);
  return isLost ? { kind: 'lost', after, loss } : { kind: 'resumed', after };
}

function hasPosition({ from, epoch }: payload.Start, facts: ResumeFacts): boolean {
  // A request for earlier responses that names no epoch refers to the current one.
  if (from === AFTER) return epoch.length === 0 || sameBytes(epoch, facts.epoch);
  return from === LIVE && facts.takesPositions && sameBytes(epoch, facts.epoch);
}

function continuesTable({ sequence, epoch, base = 0 }: payload.Start, facts: ResumeFacts): boolean {
  const { table } = facts;
  if (table === undefined || sequence === 0 || !sameBytes(epoch, table.copy)) return false;
  return table.knownSince <= base && Math.max(base, sequence) <= facts.sequence;
}

/** Whether the subscriber continues from a position, with or without a gap. */
export const isResuming = ({ kind }: Resumption): boolean => kind !== 'fresh' && kind !== 'duplicate';
