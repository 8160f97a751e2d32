import { BEHIND, CAUGHT_UP, Type } from '@trunkline/proto';
import type { StreamMember } from './member.js';

const behind = new WeakSet<StreamMember>();

/**
 * Notifies a subscriber when its responses begin or cease to be late (PROTOCOL.md §36). One that has been sent
 * everything is current, however long that took.
 * @param since Time at which the response that was just sent was buffered. Undefined after a control message.
 */
export function reportLateness(member: StreamMember, since: number | undefined): void {
  const { peer, lane } = member;
  const wasBehind = behind.has(member);
  const hasBacklog = member.newestEntry !== undefined;
  if (hasBacklog && since === undefined) return;
  const isBehind = hasBacklog && peer.core.roughNow() - since! > (wasBehind ? CAUGHT_UP : BEHIND);
  if (isBehind === wasBehind) return;
  if (isBehind) behind.add(member);
  else behind.delete(member);
  peer.session.send({ type: Type.BEHIND, code: member.code, line: lane.line, sequence: isBehind ? 1 : 0 });
}
