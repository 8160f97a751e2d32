// Deprecated names from earlier releases, kept so that existing applications still compile and run. The old members of
// a class are defined here, in a base class that it extends. Trunkline itself uses none of them. CHANGELOG.md lists
// what has no replacement.

import type { Authenticator } from './access/authenticator.js';
import type { ReloadReport } from './admin/context.js';
import type { NodeServices } from './cluster/node-services.js';
import type { Group } from './queues/groups/group.js';
import type { Member, MemberPort } from './queues/groups/member.js';
import type { GroupStart, MessageFilter } from './queues/options.js';
import { PUBLISHER_RANGES as MAX_RANGES, PublishedRanges } from './queues/publish/published-ranges.js';
import type { Confirm, Publisher, Run } from './queues/publish/publisher.js';
import type { Queue } from './queues/queue.js';
import type { DeadLetter } from './queues/queue-host.js';
import { type Range, Ranges } from './queues/ranges.js';
import type { Configuration } from './table/configuration.js';

/** @deprecated The number of publish ranges remembered per publisher is an implementation detail. */
export const PUBLISHER_RANGES = MAX_RANGES;

export abstract class DeprecatedDaemon {
  abstract reloadOrThrow(): Promise<ReloadReport>;
  abstract planReload(): Promise<ReloadReport>;

  /** @deprecated Use `reloadOrThrow`. */
  reread(): Promise<ReloadReport> {
    return this.reloadOrThrow();
  }

  /** @deprecated Use `planReload`. */
  rehearse(): Promise<ReloadReport> {
    return this.planReload();
  }
}

export abstract class DeprecatedDispatcher {
  abstract readonly authenticator: Authenticator;
  abstract get nodeServices(): NodeServices | undefined;
  abstract reloadFile(dryRun?: boolean): Promise<ReloadReport>;
  abstract planReload(configuration: Configuration): ReloadReport;

  /** @deprecated Use `authenticator`. */
  get doorkeeper(): Authenticator {
    return this.authenticator;
  }

  /** @deprecated Use `nodeServices`. */
  get otherNodes(): NodeServices | undefined {
    return this.nodeServices;
  }

  /** @deprecated Use `reloadFile`. */
  reread(dryRun?: boolean): Promise<ReloadReport> {
    return this.reloadFile(dryRun);
  }

  /** @deprecated Use `planReload`. */
  rehearse(configuration: Configuration): ReloadReport {
    return this.planReload(configuration);
  }
}

export abstract class DeprecatedQueues {
  abstract deadLetter(queue: Queue, message: DeadLetter, confirm: Confirm): void;

  /** @deprecated Use `deadLetter`. */
  bury(queue: Queue, message: DeadLetter, confirm: Confirm): void {
    this.deadLetter(queue, message, confirm);
  }
}

/** The interface for delivering messages to a queue consumer, as it was in the first release. */
export interface FirstMemberPort extends Pick<MemberPort, 'maxMessage' | 'lost' | 'ended'> {
  readonly ready: boolean;
  deliver(bytes: Uint8Array, start: number, end: number, count: number, delivery: number): void;
}

/**
 * Wraps a consumer that implements the first release's delivery interface. A consumer with the current interface is
 * returned unchanged.
 */
export function currentPort(port: MemberPort | FirstMemberPort): MemberPort {
  if ('room' in port) return port;
  return {
    get room() {
      return port.ready ? Number.POSITIVE_INFINITY : 0;
    },
    get maxMessage() {
      return port.maxMessage;
    },
    deliver: (bytes, start, end, { count, delivery }) => port.deliver(bytes, start, end, count, delivery),
    recall() {},
    lost: (...gap) => port.lost(...gap),
    ended: (reason) => port.ended(reason),
  };
}

const queue = (self: DeprecatedQueue) => self as Queue;

export abstract class DeprecatedQueue {
  /** @deprecated Use `counters.published`. */
  get published(): number {
    return queue(this).counters.published;
  }

  /** @deprecated Use `counters.dropped`. */
  get dropped(): number {
    return queue(this).counters.dropped;
  }

  /** @deprecated Use `counters.acknowledged`. */
  get acknowledged(): number {
    return queue(this).counters.acknowledged;
  }

  /** @deprecated Use `counters.redelivered`. */
  get redelivered(): number {
    return queue(this).counters.redelivered;
  }

  /** @deprecated Use `counters.deadLettered`. */
  get deadLettered(): number {
    return queue(this).counters.deadLettered;
  }

  /** @deprecated Use `pending.hasRecord`. */
  get recordDue(): boolean {
    return queue(this).pending.hasRecord;
  }

  /** @deprecated Use `pending.deletion`. */
  get trimDue(): boolean {
    return queue(this).pending.deletion === 'trim';
  }

  /** @deprecated Use `pending.deletion`. */
  get dropDue(): boolean {
    return queue(this).pending.deletion === 'drop';
  }

  /** @deprecated Use `privateGroups`. */
  get privates(): Set<Group> {
    return queue(this).groupSet.unnamed;
  }

  /** @deprecated Use `publishBuffer`. */
  get inlet(): Queue['publishBuffer'] {
    return queue(this).publishBuffer;
  }

  /** @deprecated Use `groupSet.join`. */
  join(name: string, filter: string, start: GroupStart, port: MemberPort | FirstMemberPort, window: number): Member {
    return queue(this).groupSet.join(name, filter, start, currentPort(port), { window });
  }

  /** @deprecated Use `groupSet.open`. */
  openGroup(name: string, filter: MessageFilter | undefined, after: number): Group {
    return queue(this).groupSet.open(name, filter, after);
  }

  /** @deprecated Use `groupSet.restored`. */
  groupsRestored(): void {
    queue(this).groupSet.restored();
  }

  /** @deprecated Use `groupSet.close`. */
  closeGroup(closed: Group): void {
    queue(this).groupSet.close(closed);
  }

  /** @deprecated Use `groupSet.delete`. */
  deleteGroup(name: string): boolean {
    return queue(this).groupSet.delete(name);
  }

  /** @deprecated Use `groupSet.endMembers`. */
  endMembers(reason: string): void {
    queue(this).groupSet.endMembers(reason);
  }

  /** @deprecated Use `Group.changed`. */
  groupChanged(changed: Group, urgent: boolean): void {
    queue(this).host.groupChanged(changed, urgent);
  }

  /** @deprecated Groups report their progress automatically. */
  passed(_before: number): void {
    if (queue(this).options.retain === 0) queue(this).trimConsumed();
  }

  /** @deprecated Use `trimConsumed`. */
  release(): void {
    queue(this).trimConsumed();
  }
}

const group = (self: DeprecatedGroup) => self as Group;

/** Yields the sequence numbers that the group has read and that are above its position. */
function* readSequences({ position, next }: Group): Generator<number> {
  for (let sequence = position + 1; sequence < next; sequence++) yield sequence;
}

function rangesOf(sequences: Iterable<number>): Ranges {
  const ranges = new Ranges();
  for (const sequence of sequences) ranges.add(sequence, sequence);
  return ranges;
}

export abstract class DeprecatedGroup {
  /** @deprecated Use `isDone`. Returns a copy. */
  get acked(): Ranges {
    return rangesOf([...readSequences(group(this))].filter((sequence) => group(this).isDone(sequence)));
  }

  /** @deprecated Use `states.ready`. Returns a copy. */
  get ready(): Ranges {
    return rangesOf(group(this).states.ready());
  }

  /** @deprecated Use `states.countOf`. Returns a copy. */
  get counts(): Map<number, number> {
    const counts = [...readSequences(group(this))].map((sequence) => [sequence, this.countOf(sequence)] as const);
    return new Map(counts.filter(([sequence, count]) => count > 1 && !group(this).isDone(sequence)));
  }

  /** @deprecated Use `storage.reserved`. */
  get reserved(): number {
    return group(this).storage.reserved;
  }

  /** @deprecated Use `storage.hasGroup`. */
  get stored(): boolean {
    return group(this).storage.hasGroup;
  }

  /** @deprecated Use `inFlightCount`. */
  get outstanding(): number {
    return group(this).inFlightCount;
  }

  /** @deprecated Use `states.waitingCount`. */
  get heldBack(): number {
    return group(this).states.waitingCount;
  }

  /** @deprecated Use `states.countOf`, which does not count a delivery that is still in flight. */
  countOf(sequence: number): number {
    const { states, members } = group(this);
    const contains = ({ first, last }: Range) => first <= sequence && sequence <= last;
    const inFlight = members.some((member) => [...member.inFlight.all()].some(contains));
    return Math.max(1, states.countOf(sequence) + (inFlight ? 1 : 0));
  }

  /** @deprecated Use `notifyLost`. */
  tellLost(): void {
    group(this).notifyLost();
  }

  /** @deprecated Use `requeue`. */
  giveBack(parts: readonly Range[], delay: number, reason: string): void {
    group(this).requeue(parts, delay, reason);
  }

  /** @deprecated Use `finishDeadLetter`. */
  buried(sequence: number): void {
    group(this).finishDeadLetter(sequence);
  }

  /** @deprecated Use `skipTo`. */
  moveUp(from: number, to: number, reason: string): void {
    group(this).skipTo(from, to, reason);
  }

  /** @deprecated Use `changed`. */
  touch(urgent?: boolean): void {
    group(this).changed(urgent);
  }

  /** @deprecated Use `storage.whenStored`. */
  whenStored(done: () => void): void {
    group(this).storage.whenStored(done);
  }
}

export abstract class DeprecatedMember {
  abstract readonly inFlight: Member['inFlight'];

  /** @deprecated Use `inFlight`. */
  get held(): this['inFlight'] {
    return this.inFlight;
  }
}

export abstract class DeprecatedPublisher {
  abstract readonly ranges: PublishedRanges;

  /** @deprecated Use `ranges.lastSequence`. */
  get lastSequence(): number {
    return this.ranges.lastSequence;
  }

  /** @deprecated Use `ranges.add`. */
  assigned({ number, count, sequence }: Run): void {
    this.ranges.add(number, count, sequence);
  }

  /** @deprecated Use `ranges.remove`. */
  unassigned({ number, count }: Run): void {
    this.ranges.remove(number, count);
  }

  /** @deprecated Use `ranges.forgetAbove`. */
  forgetAbove(sequence: number): void {
    this.ranges.forgetAbove(sequence);
  }

  /** @deprecated Use `ranges.encode`. */
  encode(): Uint8Array {
    return this.ranges.encode();
  }

  /** @deprecated Use `new Publisher(id, ranges)`. */
  static decode(
    this: new (
      id: string,
      ranges: PublishedRanges,
    ) => Publisher,
    id: string,
    bytes: Uint8Array,
  ): Publisher {
    return new this(id, PublishedRanges.decode(bytes));
  }
}
