// Decides which consumer of a group gets the next job. An earlier rule takes precedence over a later one.
//
// 1. A consumer needs room (`Member.room`), and has none while all of its handlers have timed out. `idle-reason.ts`
//    explains the lack of room to operators.
// 2. A round-robin group, as in AMQP, takes turns within the highest priority. Rules 3 to 5 do not apply to it.
// 3. A failing consumer rests while a healthier one exists, and gets one job after each rest (`MemberHealth`).
// 4. A retry goes to the healthiest consumers with a free handler, then to any with a free handler unless it is the
//    last attempt, and then to the healthiest with room.
// 5. The consumer with the fewest unacknowledged jobs is chosen. Equal ones take turns.
//
// Rules 3 and 4 are examined only if rule 5 points to a consumer that has failed its last job.
//
// `DeliveryLoop` then picks the job: first those that a timeout has held up (`Member.overdue`), then a new one for each
// retry that has failed again (`Member.turns`), then retries, and then new ones. A less healthy consumer passes the
// retries (`RetryBypass`), and a job that may have crashed a `WorkerProcess` runs alone (`CrashSuspects`). Later,
// `Rebalancer` recalls prefetched jobs for idle consumers. In an ordered queue, the ready keys take turns (`KeyTurns`).

import type { Group } from './group.js';
import type { Member } from './member.js';
import { Trouble } from './member-health.js';
import { isLastAttempt } from './retry-bypass.js';

/** Maximum number of messages delivered to one consumer at a time while other consumers also have capacity. */
const MAX_BATCH = 64;

/** Load balancer of a consumer group. Chooses the consumer and the batch size for the next delivery. */
export class MemberChoice {
  /**
   * Index of the consumer at which the round-robin search starts. Each consumer priority has its own entry, at the
   * index of its first consumer, so that a delivery at one priority does not reset the rotation of another.
   */
  private readonly turns: number[] = [];
  private chosen = 0;
  /** Index of the first consumer with the same priority as the consumer that was selected last. */
  private tier = 0;
  /** Whether the group has a healthier consumer than the one that was selected last. */
  isSecondBest = false;

  constructor(private readonly group: Group) {}

  next(): Member | undefined {
    this.isSecondBest = false;
    if (this.group.rules.deal === 'turns') return this.roundRobin();
    const member = this.leastLoaded();
    return member === undefined || member.health.trouble === Trouble.NONE ? member : this.despiteFailures();
  }

  /**
   * Chooses among consumers of which some have rejected their last message. While a healthier consumer exists, such a
   * consumer gets a retry only if it would otherwise be idle or the others are full, and a failing one gets a single
   * trial message after each rest.
   */
  private despiteFailures(): Member | undefined {
    const { group } = this;
    const outranked = new Set(group.members.filter((member) => this.hasHealthier(member)));
    const now = group.queue.clock.now();
    const isAvailable = (each: Member) => {
      const { health, inFlight } = each;
      if (!health.isFailing || !outranked.has(each)) return true;
      const end = restEnd(each, now);
      if (now >= end) return inFlight.size === 0;
      group.arm(end);
      return false;
    };
    const isHealthiest = (each: Member) => !outranked.has(each);
    let failures = group.states.firstReady(1)?.count ?? 0;
    // A role filter can put a later message first. If that consumer passed it, nobody else would be asked.
    for (const { selection } of outranked) failures = Math.max(failures, selection?.firstReady(1)?.count ?? 0);
    let member: Member | undefined;
    if (failures > 0) {
      member = this.leastLoaded((each) => isHealthiest(each) && each.inFlight.hasFreeHandler);
      if (!isLastAttempt(group, failures))
        member ??= this.leastLoaded((each) => each.inFlight.hasFreeHandler && isAvailable(each));
      member ??= this.leastLoaded(isHealthiest);
    }
    member ??= this.leastLoaded(isAvailable);
    this.isSecondBest = member !== undefined && outranked.has(member);
    return member;
  }

  private hasHealthier(member: Member): boolean {
    return member.health.trouble > Trouble.NONE && this.group.members.some((other) => isHealthier(other, member));
  }

  /** Advances the round-robin position after a delivery to the chosen consumer. */
  served(): void {
    this.turns[this.tier] = this.chosen + 1;
  }

  /** Returns the available consumer with the fewest unacknowledged messages. */
  private leastLoaded(isEligible?: (member: Member) => boolean): Member | undefined {
    const { members } = this.group;
    const turn = this.turns[this.tier] ?? 0;
    let best: Member | undefined;
    for (let step = 0; step < members.length; step++) {
      const index = (turn + step) % members.length;
      const member = members[index]!;
      if (member.room <= 0 || isEligible?.(member) === false) continue;
      if (best !== undefined && member.inFlight.size >= best.inFlight.size) continue;
      best = member;
      this.chosen = index;
    }
    return best;
  }

  /**
   * Returns the next available consumer in round-robin order. Lower priorities are used only if all higher priorities
   * are at capacity.
   */
  private roundRobin(): Member | undefined {
    const { members } = this.group;
    for (let from = 0, to = 0; from < members.length; from = to) {
      to = this.endOfPriority(from);
      const turn = this.turns[from] ?? from;
      const start = turn < to ? turn : from;
      for (let step = 0; step < to - from; step++) {
        const index = start + step < to ? start + step : start + step - (to - from);
        if (members[index]!.room <= 0) continue;
        this.chosen = index;
        this.tier = from;
        return members[index];
      }
    }
    return undefined;
  }

  /** Returns the index after the last consumer that has the same priority as the consumer at index `from`. */
  private endOfPriority(from: number): number {
    const { members } = this.group;
    const { priority } = members[from]!;
    if (members[members.length - 1]!.priority === priority) return members.length;
    let to = from + 1;
    while (members[to]!.priority === priority) to++;
    return to;
  }

  /** Returns how many new messages to deliver to a consumer before the load balancer chooses again. */
  share(member: Member, available: number): number {
    if (this.group.rules.deal === 'turns') return this.isAlone(member) ? member.room : 1;
    if (this.isSecondBest && member.health.isFailing) return 1;
    let others = 0;
    let load = Number.POSITIVE_INFINITY;
    for (const other of this.group.members) {
      if (other === member || other.room <= 0) continue;
      others++;
      load = Math.min(load, other.inFlight.size);
    }
    const { room, window, inFlight } = member;
    if (others === 0) return room;
    const fair = Math.floor(available / (others + 1));
    const slice = Math.max(1, Math.min(fair, window >>> 2, MAX_BATCH));
    return Math.min(room, Math.max(slice, load - inFlight.size));
  }

  /** Returns how many messages to redeliver to a consumer before the load balancer chooses again. */
  redeliveryShare(member: Member): number {
    const { rules, states } = this.group;
    const share = this.isSecondBest ? 1 : this.share(member, states.readyCount);
    return rules.deal === 'turns' ? share : Math.min(share, MAX_BATCH);
  }

  /** Whether this consumer is the only one of its priority that can accept messages. */
  private isAlone({ priority }: Member): boolean {
    const { members } = this.group;
    const { chosen } = this;
    // Start with the next consumer in round-robin order, which is the most likely to have capacity.
    for (let step = 1; step < members.length; step++) {
      const other = members[(chosen + step) % members.length]!;
      if (other.priority === priority && other.room > 0) return false;
    }
    return true;
  }
}

/**
 * Returns the end of a failing consumer's rest. It ends early if all healthier consumers are occupied by long jobs,
 * unless a single failure would dead-letter a message.
 */
export function restEnd(member: Member, now: number): number {
  const { group, health } = member;
  if (group.queue.options.maxDeliveries === 1) return health.restsUntil;
  let end = 0;
  for (const other of group.members) {
    if (isHealthier(other, member)) end = Math.max(end, other.health.standsInUntil(other.inFlight.hasFreeHandler, now));
  }
  return Math.min(end, health.restsUntil);
}

function isHealthier(one: Member, other: Member): boolean {
  return one.health.trouble < other.health.trouble && one.window > 0 && !one.inFlight.isStuck && one.covers(other);
}
