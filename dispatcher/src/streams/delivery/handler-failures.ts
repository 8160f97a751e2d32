// What the log and the subscribers learn when a return handler fails.
import type { Service } from '../services.js';
import { gapMessage, NOWHERE } from './announcements.js';
import type { Lane } from './lane.js';

/** The GAP of each lane whose handler has lost responses, and the stream's sequence number at the last loss. */
const losses = new WeakMap<Lane, { readonly gap: Uint8Array; readonly sequence: number }>();

export function logHandlerFailure({ core, definition }: Service, code: number, handler: string, error: unknown): void {
  core.handlerFailed('return handler', error, { service: definition.name, code, handler });
}

/** Unlike other gaps, this one does not flush the lane, which would call the failing handler again. */
export function reportHandlerLoss(lane: Lane, members = lane.members): void {
  const gap = losses.get(lane)?.gap ?? gapMessage(lane, { ...NOWHERE, reason: 'handler' });
  losses.set(lane, { gap, sequence: lane.stream.sequence });
  for (const member of members) {
    if (member.counter?.disconnected) member.counter.count++;
    else if (member.answered && member.newestEntry?.buffer !== gap) member.sendControl(gap);
  }
}

/** Returns the last position from which a resuming subscriber may have missed such a gap, or -1. */
export function handlerLossAt(lane: Lane): number {
  return lane.delaysResponses ? (losses.get(lane)?.sequence ?? 0) - 1 : -1;
}
