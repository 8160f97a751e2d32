import { KEY_LIMITS } from './key-order.js';
import type { Member } from './member.js';
import { Trouble } from './member-health.js';

/** Explains to an operator why a consumer gets no messages. Undefined if it is working, or the group has no work for anyone. */
export function idleReason(member: Member): string | undefined {
  const { group, inFlight, health, window } = member;
  if (inFlight.isStuck) return 'still running a job that timed out';
  if (inFlight.size > 0 || window === 0 || group.paused) return undefined;
  if (group.readyCount === 0 && group.members.every((other) => other.inFlight.bufferedCount === 0)) return undefined;
  if (group.keyLimit !== undefined && group.states.readyCount === 0)
    return `the group has reached ${KEY_LIMITS[group.keyLimit]}`;
  if (member.selection?.isExhausted) return "its role's filter excludes the waiting jobs";
  if (member.port.room <= 0) return 'held back by flow control, or on standby';
  if (group.isRateLimited) return "waiting for the queue's rate limit";
  if (group.rules.deal !== 'share' || health.trouble === Trouble.NONE) return undefined;
  return health.isFailing ? 'paused after repeated failures' : 'failed its last job, so last attempts go to others';
}
