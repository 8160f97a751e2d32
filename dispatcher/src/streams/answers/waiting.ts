// Who waits for the outcome of a stream's run, here or behind other dispatchers (PROTOCOL.md §27). The `call` of a
// relay's request describes only the moment at which it was sent, so the relay reports each change.
import { StreamUse } from '@trunkline/proto/internal';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';

/**
 * - `caller`: a client waits for the result.
 * - `readers`: all clients wait for one current value.
 * - `none`: the stream has subscribers that can wait for a retry, or no clients.
 */
export type Waiting = 'caller' | 'readers' | 'none';

/** The `sequence` of the IDLE message that reports each state. */
export const WAITING_REPORTS: Readonly<Record<Waiting, number>> = {
  caller: StreamUse.CALLER_WAITS,
  readers: StreamUse.READERS_WAIT,
  none: StreamUse.NOBODY_WAITS,
};

export const reportedWaiting = (sequence: number): Waiting | undefined =>
  (Object.keys(WAITING_REPORTS) as Waiting[]).find((waiting) => WAITING_REPORTS[waiting] === sequence);

const reported = new WeakMap<StreamMember, Waiting>();

function waitingAt(member: StreamMember): Waiting {
  const { calls, isDownstream } = member.peer;
  const report = isDownstream ? reported.get(member) : undefined;
  if (report !== undefined || calls === undefined) return report ?? 'none';
  let waiting: Waiting = 'readers';
  for (const request of member.requests()) {
    const since = calls.get(request);
    if (since === undefined) waiting = 'none';
    else if (isDownstream || Number.isFinite(since)) return 'caller';
  }
  return waiting;
}

export function waitingOf(stream: Stream): Waiting {
  let waiting: Waiting = stream.members > 0 && !stream.pinned ? 'readers' : 'none';
  for (const { members } of stream.allLanes()) {
    for (const member of members) {
      const own = waitingAt(member);
      if (own === 'caller') return own;
      if (own === 'none') waiting = own;
    }
  }
  return waiting;
}

/** Handles the report of a relay or node. */
export function noteWaiting(member: StreamMember, waiting: Waiting): void {
  const { stream } = member.lane;
  reported.set(member, waiting);
  stream.service.demand?.changed(stream);
  reviewWaiting(stream, 'call');
}

/** A call or a subscriber has joined, or a request has left. */
export type WaitingChange = 'call' | 'subscriber' | 'left';

/** Whether a change can matter. Otherwise the search of the stream's members is not needed. */
export const affects = (change: WaitingChange, waiting: Waiting): boolean =>
  change === 'call' || waiting === 'readers' || (change === 'left' && waiting === 'caller');

/** Tells the stream's upstream dispatchers of a change. */
export function reviewWaiting(stream: Stream, change: WaitingChange): void {
  for (let each = stream.firstUpstream; each !== undefined; each = each.sibling)
    each.provider.relay?.reviewWaiting(each, change);
}
