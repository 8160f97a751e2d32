// An edge that retains nothing cannot replace the value that a subscriber has held across a gap (PROTOCOL.md §31.3).
import type { Joining } from '../delivery/joining.js';
import type { Stream } from '../stream.js';
import { mayHoldState, sendsOnlyChanges } from './state-wait.js';
import { announceTo } from './stream-status.js';

/** Makes a returning subscriber stale until the next response, if it may have missed a change of the upstream value. */
export function noteMissedValue(joining: Joining): void {
  const { member, resumption } = joining;
  const { stream } = member.lane;
  if (stream.history !== undefined || !mayHoldState(joining)) return;
  const { state, service, code } = stream;
  // A position does not show whether the subscriber has reached it through a gap.
  if (resumption.kind === 'resumed' && state.missedValue === undefined) return;
  if (state.isRelayedState !== true || service.factsOf(code)?.keep !== 'last' || sendsOnlyChanges(stream)) return;
  const own = stream.ensureState();
  own.missedValue ??= new WeakSet();
  own.missedValue.add(member);
}

/** Called after a response has been delivered. */
export function valueArrived(stream: Stream): void {
  const members = stream.state.missedValue!;
  stream.ensureState().missedValue = undefined;
  if (stream.status === 'live') announceTo(stream, (member) => members.has(member));
}
