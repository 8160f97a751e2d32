import type { Group } from './group.js';
import type { Member } from './member.js';

/** While several members have room, one of them gets at most this many messages at a time. */
const MAX_AT_ONCE = 64;

/** Chooses who gets the next messages of a group, and how many of them. */
export class MemberChoice {
  /** Index of the member that is asked first. */
  private turn = 0;
  private chosen = 0;

  constructor(private readonly group: Group) {}

  next(): Member | undefined {
    return this.group.rules.deal === 'turns' ? this.inTurn() : this.idlest();
  }

  /** The member has got its messages. */
  served(): void {
    this.turn = this.chosen + 1;
  }

  /** The member with room and the fewest messages in flight, one that is stuck only if there is no other. */
  private idlest(): Member | undefined {
    const { members } = this.group;
    let best: Member | undefined;
    for (let step = 0; step < members.length; step++) {
      const index = (this.turn + step) % members.length;
      const member = members[index]!;
      if (member.room <= 0) continue;
      if (best !== undefined && !isBefore(member, best)) continue;
      best = member;
      this.chosen = index;
    }
    return best;
  }

  /** The next one with room of those with the highest priority. */
  private inTurn(): Member | undefined {
    const { members } = this.group;
    for (let from = 0, to = 0; from < members.length; from = to) {
      to = this.endOfPriority(from);
      const start = this.turn > from && this.turn < to ? this.turn : from;
      for (let step = 0; step < to - from; step++) {
        const index = start + step < to ? start + step : start + step - (to - from);
        if (members[index]!.room <= 0) continue;
        this.chosen = index;
        return members[index];
      }
    }
    return undefined;
  }

  /** Members stand in the order of their priorities. Returns the end of those with the same one. */
  private endOfPriority(from: number): number {
    const { members } = this.group;
    const { priority } = members[from]!;
    if (members[members.length - 1]!.priority === priority) return members.length;
    let to = from + 1;
    while (members[to]!.priority === priority) to++;
    return to;
  }

  /** How many of `available` new messages the member gets before the others are considered again. */
  share(member: Member, available: number): number {
    if (this.group.rules.deal === 'turns') return this.isAlone(member) ? member.room : 1;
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
    const slice = Math.max(1, Math.min(fair, window >>> 2, MAX_AT_ONCE));
    return Math.min(room, Math.max(slice, load - inFlight.size));
  }

  /** How many messages the member gets again before the others are considered. */
  shareAgain(member: Member): number {
    return this.group.rules.deal === 'turns' ? this.share(member, 1) : Math.min(member.room, MAX_AT_ONCE);
  }

  /** Whether no other member of the same priority has room. */
  private isAlone({ priority }: Member): boolean {
    const { members } = this.group;
    const { chosen } = this;
    // the one behind it is the likeliest, as it is the next in turn
    for (let step = 1; step < members.length; step++) {
      const other = members[(chosen + step) % members.length]!;
      if (other.priority === priority && other.room > 0) return false;
    }
    return true;
  }
}

function isBefore({ inFlight: one }: Member, { inFlight: other }: Member): boolean {
  return one.isStuck === other.isStuck ? one.size < other.size : other.isStuck;
}
