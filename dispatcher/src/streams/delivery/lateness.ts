import { BEHIND, BEHIND_LATE, BEHIND_ROUND, CAUGHT_UP, Type } from '@trunkline/proto/internal';
import type { OutboxEntry } from '../../peers/outbox/outbox-entry.js';
import type { StreamMember } from './member.js';

/** The time that responses have waited is reported in steps of this many ms. */
const WAIT_STEP = 1000;

/** The fields of a BEHIND message. */
interface Report {
  readonly flags: number;
  readonly waited: number;
}

const CURRENT: Report = { flags: 0, waited: 0 };

/** The last BEHIND that each subscriber has been sent. */
const reported = new WeakMap<StreamMember, Report>();

const lastOf = (member: StreamMember): Report => reported.get(member) ?? CURRENT;

function report(member: StreamMember, flag: number, isSet: boolean, waited = lastOf(member).waited): void {
  const last = lastOf(member);
  const flags = isSet ? last.flags | flag : last.flags & ~flag;
  if (flags === last.flags && waited === last.waited) return;
  const { session } = member.peer;
  if (!session.peerHas('marks') && !session.peerHas('skip')) return;
  reported.set(member, { flags, waited });
  session.send({ type: Type.BEHIND, code: member.code, line: member.lane.line, sequence: flags, generation: waited });
}

const limitOf = (member: StreamMember): number => ((lastOf(member).flags & BEHIND_LATE) !== 0 ? CAUGHT_UP : BEHIND);

/**
 * Notifies a subscriber when its responses begin or cease to be late (PROTOCOL.md §36). One that has been sent
 * everything is current, however long that took.
 * @param since Time at which the response that was just sent was buffered. Undefined after a control message.
 */
export function reportLateness(member: StreamMember, since: number | undefined): void {
  if (member.newestEntry === undefined) report(member, BEHIND_LATE, false, 0);
  else if (since !== undefined) report(member, BEHIND_LATE, member.peer.core.roughNow() - since > limitOf(member));
}

/** Tells a subscriber that may skip how long the next responses have waited, which it adds to its own delay. */
export function reportWait(member: StreamMember, { since, isInRound, newer }: OutboxEntry): void {
  const { core, session } = member.peer;
  const waited = core.roughNow() - since;
  // The responses of a round are newer than their entry.
  const steps = isInRound || !session.peerHas('skip') ? 0 : Math.floor(waited / WAIT_STEP);
  report(member, BEHIND_LATE, newer !== undefined && waited > limitOf(member), steps * WAIT_STEP);
}

/** Withdraws the reports to a subscriber that may no longer skip, unless its session is paced. */
export function endLateness(member: StreamMember): void {
  if (member.peer.paced === undefined) report(member, BEHIND_LATE | BEHIND_ROUND, false, 0);
}

/** Notifies a subscriber that tombstones precede the rows that replace theirs, or that those rows have been sent. */
export function reportRound(member: StreamMember, isOpen: boolean): void {
  report(member, BEHIND_ROUND, isOpen);
}
