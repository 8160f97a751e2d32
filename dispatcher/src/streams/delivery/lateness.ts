import { BEHIND, BEHIND_LATE, BEHIND_ROUND, CAUGHT_UP, Type } from '@trunkline/proto/internal';
import type { StreamMember } from './member.js';

/** The flags of the last BEHIND that each subscriber has been sent. */
const reported = new WeakMap<StreamMember, number>();

const has = (member: StreamMember, flag: number): boolean => ((reported.get(member) ?? 0) & flag) !== 0;

function report(member: StreamMember, flag: number, isSet: boolean): void {
  if (has(member, flag) === isSet) return;
  const flags = (reported.get(member) ?? 0) ^ flag;
  reported.set(member, flags);
  member.peer.session.send({ type: Type.BEHIND, code: member.code, line: member.lane.line, sequence: flags });
}

/**
 * Notifies a subscriber when its responses begin or cease to be late (PROTOCOL.md §36). One that has been sent
 * everything is current, however long that took.
 * @param since Time at which the response that was just sent was buffered. Undefined after a control message.
 */
export function reportLateness(member: StreamMember, since: number | undefined): void {
  const hasBacklog = member.newestEntry !== undefined;
  if (hasBacklog && since === undefined) return;
  const limit = has(member, BEHIND_LATE) ? CAUGHT_UP : BEHIND;
  report(member, BEHIND_LATE, hasBacklog && member.peer.core.roughNow() - since! > limit);
}

/** Notifies a subscriber that tombstones precede the rows that replace theirs, or that those rows have been sent. */
export function reportRound(member: StreamMember, isOpen: boolean): void {
  report(member, BEHIND_ROUND, isOpen);
}
