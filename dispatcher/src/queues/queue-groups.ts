import { TrunklineError } from '@trunkline/proto';
import { DetachedGroups } from './groups/detached-groups.js';
import { Group } from './groups/group.js';
import { type GroupState, newGroup } from './groups/group-record.js';
import type { GroupRules } from './groups/group-rules.js';
import type { Member, MemberPort, MemberTerms } from './groups/member.js';
import type { GroupStart, MessageFilter } from './options.js';
import type { Queue } from './queue.js';

const MAX_GROUPS = 10_000;

/** The groups of a queue, and how far all of them are. */
export class QueueGroups {
  readonly named = new Map<string, Group>();
  /** Private groups, each with its only member. */
  readonly unnamed = new Set<Group>();
  private readonly detached: DetachedGroups;
  /** The lowest position of all groups, and how many groups are there. It is looked for when the last of them moves on. */
  private minPosition = Number.POSITIVE_INFINITY;
  private groupsAtMin = 0;

  constructor(private readonly queue: Queue) {
    this.detached = new DetachedGroups(
      () => queue.clock.now(),
      (group) => this.close(group),
    );
  }

  *all(): Generator<Group> {
    yield* this.named.values();
    yield* this.unnamed;
    if (this.detached.size > 0) yield* this.detached.values();
  }

  /**
   * Adds a consumer to a group, which is created if it does not exist. Without a name the consumer gets a private group
   * that ends with it. A group has the filter of its first member; further members ask for none or for the same.
   * @throws TrunklineError FILTER_INVALID, LIMIT_EXCEEDED
   */
  join(name: string, filter: string, start: GroupStart, port: MemberPort, terms: MemberTerms): Member {
    const text = filter.trim();
    const group = name === '' ? undefined : this.named.get(name);
    if (group !== undefined) {
      this.refilter(group, text);
      return group.join(port, terms);
    }
    if (this.named.size >= MAX_GROUPS) {
      throw new TrunklineError('LIMIT_EXCEEDED', `the queue has ${MAX_GROUPS} groups`, { retryable: true });
    }
    const compiled = text === '' ? undefined : this.queue.host.compile(text);
    const own = name === '' && typeof start === 'object' ? this.reattach(terms.consumer, start.after) : undefined;
    if (own !== undefined) return own.join(port, terms);
    const { queue } = this;
    const after = start === 'earliest' ? queue.floor : start === 'latest' ? queue.last : start.after;
    return this.open(name, compiled, after).join(port, terms);
  }

  /** The group with a name, which begins with the oldest message where there was none. From now on it has these rules. */
  ensure(name: string, rules: Partial<GroupRules>): Group {
    const group = this.named.get(name) ?? this.open(name, undefined, this.queue.floor);
    group.setRules(rules);
    return group;
  }

  private refilter(group: Group, text: string): void {
    const { filter } = group;
    if (text !== '' && text !== filter?.text) {
      if (group.members.length > 0) {
        const other = filter === undefined ? 'no filter' : `the filter ${filter.text}`;
        throw new TrunklineError('FILTER_INVALID', `the group ${group.name} has ${other}`);
      }
      group.setFilter(this.queue.host.compile(text));
    }
    if (group.filter?.broken !== undefined) throw group.filter.broken;
  }

  /** Creates a group that reads the messages above `after`. Without a name it is a private group. */
  open(name: string, filter: MessageFilter | undefined, after: number): Group {
    const { queue } = this;
    const position = Math.min(queue.last, Math.max(queue.floor, after));
    // the members are notified of what is gone already of what they asked for
    const lost = after < queue.floor ? { count: queue.floor - after, first: after + 1, last: queue.floor } : undefined;
    return this.add(name, filter, newGroup(position, lost));
  }

  /** Keeps a private group whose consumer lost its session. Returns whether it does. */
  detach(group: Group, consumer: string | undefined): boolean {
    if (consumer === undefined || this.queue.closed) return false;
    this.unnamed.delete(group);
    this.detached.add(consumer, group);
    return true;
  }

  /** The group of a consumer that is back and is done with everything up to `after`. */
  private reattach(consumer: string | undefined, after: number): Group | undefined {
    const group = consumer === undefined ? undefined : this.detached.take(consumer);
    if (group === undefined) return undefined;
    this.unnamed.add(group);
    group.settle(group.position + 1, Math.min(after, group.next - 1));
    return group;
  }

  private add(name: string, filter: MessageFilter | undefined, state: GroupState): Group {
    const group = this.attach(name, filter, state);
    group.changed();
    return group;
  }

  /** Adds a group with the state that the store has of it. `restored` follows when all are added. */
  attach(name: string, filter: MessageFilter | undefined, state: GroupState): Group {
    const group = new Group(this.queue, name, filter, state);
    if (name === '') this.unnamed.add(group);
    else this.named.set(name, group);
    if (group.position < this.minPosition) this.groupsAtMin = 0;
    this.minPosition = Math.min(this.minPosition, group.position);
    if (group.position === this.minPosition) this.groupsAtMin++;
    return group;
  }

  /** Notifies restored groups of messages that were deleted meanwhile, and deletes what all of them have consumed. */
  restored(): void {
    const { queue } = this;
    for (const group of this.named.values()) {
      if (group.position < queue.floor) group.skipTo(0, queue.floor, 'retention');
      group.changed();
    }
    // the stored floor may be behind what all groups have consumed
    this.findMinPosition();
  }

  close(group: Group): void {
    group.close();
    if (group.name === '') this.unnamed.delete(group);
    else this.named.delete(group.name);
    this.advanced(group.position);
  }

  /**
   * A group's position went up from `before`. Deletes messages that every group has consumed, unless they are retained.
   */
  advanced(before: number): void {
    if (before === this.minPosition && --this.groupsAtMin <= 0) this.findMinPosition();
  }

  private findMinPosition(): void {
    this.minPosition = Number.POSITIVE_INFINITY;
    this.groupsAtMin = 0;
    for (const { position } of this.all()) {
      if (position < this.minPosition) {
        this.minPosition = position;
        this.groupsAtMin = 0;
      }
      if (position === this.minPosition) this.groupsAtMin++;
    }
    if (this.queue.options.retain === 0) this.queue.trimConsumed();
  }

  /** The last message that every group has consumed. */
  consumedUpTo(): number {
    // without a named group every message is kept for groups that come later: private ones alone delete nothing
    return this.named.size === 0 ? this.queue.floor : Math.min(this.minPosition, this.queue.last);
  }

  /** Ends private groups whose consumers have been away for too long. */
  endDetached(): void {
    if (this.detached.size > 0) this.detached.endOld();
  }

  /** Ends all consumers. Named groups stay. */
  endMembers(reason: string): void {
    for (const group of [...this.all()]) {
      for (const member of [...group.members]) {
        member.port.ended(reason);
        group.leave(member, false);
      }
    }
  }

  /** Deletes a group. Returns whether there was one. */
  delete(name: string): boolean {
    const group = this.named.get(name);
    if (group === undefined) return false;
    for (const { port } of group.members) port.ended(`the group ${name} was deleted`);
    this.close(group);
    return true;
  }

  stopTimers(): void {
    for (const group of this.all()) group.stopTimers();
    this.detached.clear();
  }

  /** Ends all groups and their members. */
  end(reason: string): void {
    for (const group of [...this.all()]) {
      const members = [...group.members];
      group.close();
      for (const { port } of members) port.ended(reason);
    }
    this.named.clear();
    this.unnamed.clear();
    this.detached.clear();
  }
}
