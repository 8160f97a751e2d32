import { TrunklineError } from '@trunkline/proto';
import { AMQP_GROUP, type GroupStart, MAX_GROUPS, type MessageFilter } from '../options/tables/queues.js';
import { DetachedGroups } from './groups/detached-groups.js';
import { Group } from './groups/group.js';
import { type GroupState, newGroup } from './groups/group-record.js';
import type { GroupRules } from './groups/group-rules.js';
import type { Member, MemberPort, MemberTerms } from './groups/member.js';
import type { Queue } from './queue.js';
import type { Range } from './ranges.js';

const NO_GROUPS: ReadonlySet<Group> = new Set();

/** The filter with which a consumer replaces its group's filter by none. */
const MATCH_ALL = 'true';

const sizeOf = (ranges: readonly Range[]) => ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);

/** Manages a queue's consumer groups and tracks the position of the slowest group. */
export class QueueGroups {
  readonly named = new Map<string, Group>();
  /** Private groups, each of which serves one consumer that named no group. */
  private unnamedGroups: Set<Group> | undefined = undefined;
  private detached: DetachedGroups | undefined = undefined;
  /**
   * Position of the slowest consumer group. `groupsAtMin` counts the groups at that position, so the minimum is
   * recomputed only when all of them have advanced.
   */
  private minPosition = Number.POSITIVE_INFINITY;
  private groupsAtMin = 0;
  private servesAmqp = false;

  constructor(private readonly queue: Queue) {}

  get privateGroups(): ReadonlySet<Group> {
    return this.unnamedGroups ?? NO_GROUPS;
  }

  /** Whether there is one named group, no consumer without a group, and no `retain` for groups that start later. */
  get hasSoleReader(): boolean {
    if (this.named.size !== 1 || this.queue.options.retain !== 0) return false;
    for (const group of this.all()) if (!group.isNamed) return false;
    return true;
  }

  /** The modifiable set of private groups, which is created on first use. */
  get unnamed(): Set<Group> {
    this.unnamedGroups ??= new Set();
    return this.unnamedGroups;
  }

  *all(): Generator<Group> {
    yield* this.named.values();
    if (this.unnamedGroups !== undefined) yield* this.unnamedGroups;
    if (this.detached !== undefined) yield* this.detached.values();
  }

  /**
   * Sets whether AMQP clients can consume from the queue. They cannot see or remove a filter, so their group never has
   * one.
   */
  serveAmqp(serves: boolean): void {
    this.servesAmqp = serves;
    const group = serves ? this.named.get(AMQP_GROUP) : undefined;
    if (group?.filter === undefined) return;
    const fields = { queue: this.queue.id, filter: group.filter.text };
    this.queue.log.warn(fields, 'removed the filter of the consumer group that AMQP clients share');
    group.setFilter(undefined);
  }

  private isAmqpGroup(name: string): boolean {
    return this.servesAmqp && name === AMQP_GROUP;
  }

  /**
   * Adds a consumer to a group, creating the group if necessary. An empty name creates a private group for this
   * consumer alone. The first consumer sets the group's filter, and further consumers must repeat it.
   * @throws TrunklineError FILTER_INVALID if the filter is invalid or conflicts, LIMIT_EXCEEDED for too many groups.
   */
  join(name: string, filter: string, start: GroupStart, port: MemberPort, terms: MemberTerms): Member {
    const text = filter.trim();
    if (text !== '' && this.isAmqpGroup(name)) {
      const message = `the group ${name} is shared with AMQP clients and cannot have a filter: use another group`;
      throw new TrunklineError('FILTER_INVALID', message);
    }
    const group = name === '' ? undefined : this.named.get(name);
    if (group !== undefined) {
      // A consumer with a selector cannot state the group's filter.
      if (terms.selector === undefined || text !== '') this.refilter(group, text);
      if (group.filter?.broken !== undefined) throw group.filter.broken;
      return group.join(port, terms);
    }
    if (this.named.size >= MAX_GROUPS) {
      throw new TrunklineError('LIMIT_EXCEEDED', `the queue has reached its limit of ${MAX_GROUPS} groups`, {
        retryable: true,
      });
    }
    const compiled = text === '' ? undefined : this.queue.host.compile(text);
    const own = name === '' && typeof start === 'object' ? this.reattach(terms.consumer, start.after) : undefined;
    if (own !== undefined) {
      // The filter includes the filter of the consumer's role, which a reload may have changed.
      own.setFilter(compiled);
      return own.join(port, terms);
    }
    const { queue } = this;
    // A later start would discard messages that belong to AMQP clients, or that the consumer may not see.
    const from = this.isAmqpGroup(name) || terms.selector !== undefined ? 'earliest' : start;
    if (name !== '' && from === 'earliest' && start !== 'latest')
      return this.openLate(name, compiled).join(port, terms);
    const after = from === 'earliest' ? queue.floor : from === 'latest' ? queue.last : from.after;
    const opened = this.open(name, compiled, after);
    if (typeof from === 'object') opened.losses.missRemoved();
    else if (from === 'latest') opened.losses.skipRecorded();
    return opened.join(port, terms);
  }

  /** Creates the missing groups of the option `groups`. A group that the option no longer lists stays. */
  openDeclared(): void {
    for (const name of this.queue.options.groups) if (!this.named.has(name)) this.openLate(name, undefined);
  }

  /** Creates a group at the oldest message. Its first consumers get a gap for the messages that are deleted already. */
  private openLate(name: string, filter: MessageFilter | undefined): Group {
    const group = this.open(name, filter, 0);
    group.losses.missRemoved();
    return group;
  }

  /**
   * Returns the named consumer group and sets its delivery options. A missing group is created and starts at the oldest
   * message.
   */
  ensure(name: string, rules: Partial<GroupRules>): Group {
    const group = this.named.get(name) ?? this.openLate(name, undefined);
    group.setRules(rules);
    if (this.queue.awaitsBroker) this.brokerAttached();
    return group;
  }

  private brokerAttached(): void {
    this.queue.awaitsBroker = false;
    for (const group of this.all()) {
      if (group.pendingDeadLetters > 0) group.deadLetterer.retryLater();
      group.pump();
    }
  }

  private refilter(group: Group, text: string): void {
    const { name, filter, members } = group;
    if ((text || MATCH_ALL) === (filter?.text ?? MATCH_ALL)) return;
    const found = `the group ${name} has ${filter === undefined ? 'no filter' : `the filter ${filter.text}`}`;
    if (text === '') {
      const remedy = `repeat that filter, or stop the group's consumers and pass the filter "${MATCH_ALL}" to receive all messages`;
      throw new TrunklineError('FILTER_INVALID', `${found}, which skips all other messages: ${remedy}`);
    }
    if (members.length > 0) {
      const remedy = 'to change that, stop all its consumers before you start this one, or use another group';
      throw new TrunklineError('FILTER_INVALID', `${found}: ${remedy}`);
    }
    group.setFilter(this.queue.host.compile(text));
  }

  /** Creates a group that starts reading after sequence number `after`. An empty name creates a private group. */
  open(name: string, filter: MessageFilter | undefined, after: number): Group {
    const { queue } = this;
    const position = Math.min(queue.last, Math.max(queue.floor, after));
    if (name !== '' && this.named.size === 0 && position > queue.floor) {
      queue.noteDeleting('the first group started after them', 1, position);
      // The group settles nothing until it has a message of its own.
      queue.reclaimer.examine(queue.floor + 1, position);
    }
    // If the consumer asked to start at a message that has been deleted, report the missing messages as a gap.
    const lost = after < queue.floor ? { count: queue.floor - after, first: after + 1, last: queue.floor } : undefined;
    return this.add(name, filter, newGroup(position, lost));
  }

  /**
   * Saves the state of a disconnected consumer that named no group, so that it can resume. Returns false if the state
   * cannot be saved.
   */
  detach(group: Group, consumer: string | undefined): boolean {
    if (consumer === undefined || this.queue.closed) return false;
    this.unnamedGroups?.delete(group);
    this.detached ??= new DetachedGroups(
      () => this.queue.clock.now(),
      (expired) => this.close(expired),
    );
    this.detached.add(consumer, group);
    return true;
  }

  /**
   * Restores the saved state of a reconnected consumer that named no group. Its position settles nothing, because it may
   * have passed scheduled messages.
   */
  private reattach(consumer: string | undefined, after: number): Group | undefined {
    const group = consumer === undefined ? undefined : this.detached?.take(consumer);
    if (group === undefined) return undefined;
    this.unnamed.add(group);
    group.positionReports!.resumedAfter(after);
    return group;
  }

  private add(name: string, filter: MessageFilter | undefined, state: GroupState): Group {
    const group = this.attach(name, filter, state);
    group.changed();
    return group;
  }

  /** Adds a group with the given state, without storing it. After restoring all groups, call `restored`. */
  attach(name: string, filter: MessageFilter | undefined, state: GroupState): Group {
    const group = new Group(this.queue, name, filter, state);
    if (name === '') this.unnamed.add(group);
    else this.named.set(name, group);
    if (group.position < this.minPosition) this.groupsAtMin = 0;
    this.minPosition = Math.min(this.minPosition, group.position);
    if (group.position === this.minPosition) this.groupsAtMin++;
    return group;
  }

  /** Reports deleted messages to the restored groups, and deletes the messages that all groups have consumed. */
  restored(): void {
    const { queue } = this;
    for (const group of this.named.values()) {
      // A commit that deletes messages also stores each group that has lost them, but not those that have skipped them.
      if (group.filter !== undefined) group.passTo(Math.min(queue.restoredFloor, queue.last));
      if (group.position < queue.floor) group.skipTo(0, queue.floor, 'retention');
    }
    // An in-memory queue stores no groups.
    this.openDeclared();
    // The store may still hold messages that all consumer groups have consumed, so check for messages to delete.
    if (queue.options.retain === 0) queue.trimConsumed();
    queue.groupsChanged();
    // The previous process may have stopped before the store had deleted the chunks of removed messages.
    for (const { first, last } of [...queue.removed]) queue.reclaimer.removed(first, last);
  }

  close(group: Group): void {
    group.close();
    if (!group.isNamed) this.unnamedGroups?.delete(group);
    else this.named.delete(group.name);
    this.advanced(group.position);
    if (group.isNamed || group.position < this.queue.last) this.queue.groupsChanged();
  }

  /**
   * Called when a group's position has advanced from `before`. Deletes fully consumed messages unless they are
   * retained.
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

  /** Returns the sequence number up to which all groups have consumed the queue. */
  consumedUpTo(): number {
    // If the queue has no named consumer group, keep all messages for future groups. Messages are never deleted just
    // because consumers without a group have read them.
    return this.named.size === 0 ? this.queue.floor : Math.min(this.minPosition, this.queue.last);
  }

  /** Returns the parts of the ranges that all groups have settled. Without a named group, there are none. */
  settledIn(ranges: readonly Range[]): readonly Range[] {
    if (this.named.size === 0) return [];
    let settled = ranges;
    for (const { states, next } of this.all()) {
      if (settled.length === 0) break;
      settled = settled.flatMap(({ first, last }) => states.settledIn(first, Math.min(last, next - 1)));
    }
    return settled;
  }

  /** Counts the stored messages of a range that some group has not settled, or that wait for the first group. */
  countUnprocessed(first: number, last: number): number {
    const from = Math.max(first, this.queue.floor + 1, this.readUpTo() + 1);
    if (from > last) return 0;
    const stored = [...this.queue.removed.holes(from, last)];
    return sizeOf(stored) - sizeOf(this.settledIn(stored));
  }

  /** Like `consumedUpTo`, but without a named group, the position of the slowest consumer without a group. */
  readUpTo(): number {
    if (this.named.size > 0) return this.consumedUpTo();
    let next = Number.POSITIVE_INFINITY;
    for (const group of this.all()) next = Math.min(next, group.next);
    return next === Number.POSITIVE_INFINITY ? this.queue.floor : next - 1;
  }

  /** Discards the saved state of consumers that did not reconnect in time. */
  endDetached(): void {
    this.detached?.endOld();
  }

  /** Ends all consumers of the queue. Named groups keep their state, and count no failed attempts. */
  endMembers(reason: string): void {
    for (const group of [...this.all()]) {
      for (const member of [...group.members]) {
        member.port.ended(reason);
        group.leave(member, false, true);
      }
    }
  }

  /**
   * Deletes a group. Returns false if the group does not exist.
   * @throws TrunklineError OPTION_INVALID for the group of the AMQP consumers, or one of the option `groups`.
   */
  delete(name: string): boolean {
    const group = this.named.get(name);
    if (group === undefined) return false;
    if (this.isAmqpGroup(name)) {
      const message = `the group ${name} is shared with AMQP clients and cannot be deleted: purge or delete the queue instead`;
      throw new TrunklineError('OPTION_INVALID', message);
    }
    if (this.queue.options.groups.includes(name)) {
      const message = `the group ${name} is declared and cannot be deleted: remove it from the queue's "groups" first`;
      throw new TrunklineError('OPTION_INVALID', message);
    }
    // A queue that loses its last group keeps the messages for the next one.
    if (this.named.size > 1)
      this.queue.host.noteDeleted(this.queue, group.waitingCount + group.inFlightCount, 'the group was deleted', name);
    for (const { port } of group.members) port.ended(`the group ${name} was deleted`);
    this.close(group);
    return true;
  }

  stopTimers(): void {
    for (const group of this.all()) group.stopTimers();
    this.detached?.clear();
  }

  /** Closes all consumer groups and tells their consumers that no more messages will follow. */
  end(reason: string): void {
    for (const group of [...this.all()]) {
      const members = [...group.members];
      group.close();
      for (const { port } of members) port.ended(reason);
    }
    this.named.clear();
    this.unnamedGroups?.clear();
    this.detached?.clear();
  }
}
