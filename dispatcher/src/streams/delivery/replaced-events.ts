// The delivery mode and the overflow policy `latest` replace responses. That loses nothing of a state, but it loses events.
import { SKIPPED } from '@trunkline/proto/internal';
import { mayLoseEvents } from '../status/continuity.js';
import { gapMessage, NOWHERE } from './announcements.js';
import type { Start } from './joining.js';
import type { Lane } from './lane.js';
import type { StreamMember } from './member.js';

/** The subscriptions with `latest` whose only request needs the latest values, as a table and `useValue` do. */
const stateReaders = new WeakSet<StreamMember>();

/** Call this when a request is accepted. */
export function noteReader(member: StreamMember, { state, removals }: Start): void {
  const { lane, overflow, peer, requestCount } = member;
  if (overflow !== 'latest' && !lane.replaces) return;
  const readsState = state === true || (removals === true && lane.stream.history?.isState === true);
  if (!readsState || peer.isDownstream) stateReaders.delete(member);
  else if (requestCount === 1) stateReaders.add(member);
}

function hasEvents({ stream }: Lane): boolean {
  const isPushed = stream.service.definition.push === true && stream.history?.isState !== true;
  // An answer has its own gap.
  return (isPushed || mayLoseEvents(stream)) && stream.answerLog === undefined;
}

const needsEach = (member: StreamMember): boolean => !member.isCaller && !stateReaders.has(member);

export const readsEvents = (member: StreamMember): boolean => hasEvents(member.lane) && needsEach(member);

/** Sends a gap to the subscribers for which the responses that their lane has replaced are events. */
export function reportReplaced(lane: Lane): void {
  if (!hasEvents(lane)) return;
  const gap = gapMessage(lane, { ...NOWHERE, reason: SKIPPED });
  for (const member of lane.members) {
    if (member.counter?.disconnected) member.counter.count++;
    else if (member.answered && needsEach(member)) member.sendControl(gap);
  }
}
