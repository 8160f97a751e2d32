import { MAX_DELAY, readU32, Timer } from '@trunkline/proto';
import type { CachedChunk } from '../storage/chunk-cache.js';
import { isTimed, timesOf } from '../storage/stored-message.js';
import type { Group } from './group.js';
import { GroupReader } from './group-reader.js';
import type { Member } from './member.js';
import { MemberChoice } from './member-choice.js';
import type { ReadyRun } from './message-states.js';

/** Messages are delivered together up to this size; a single message may be larger. */
const RUN_BYTES = 65536;
/** The loop reads no new messages while so many wait for a dead letter queue that takes none. */
const MAX_DEAD = 100_000;
/** After skipping so many messages that are not for the group, the loop lets others have their turn. */
const MAX_SKIPPED = 2048;
/** Wait before a message that is too large for the members with room is offered again, ms. */
const TOO_LARGE_RETRY = 1000;
/** While no member takes messages as large as that, they wait for so long before they become dead letters, ms. */
const TOO_LARGE_LIMIT = 60_000;

/** A member that asked for one message, and how it hears whether there was one. */
interface SingleTake {
  readonly member: Member;
  readonly done: (found: boolean) => void;
  /** Set when everything that was published before has become a message, or was refused. */
  settled: boolean;
}

/** Delivers the messages of a group to its members. */
export class DeliveryLoop {
  /** The time since which a pending message has been too large for every member, or undefined. */
  tooLargeSince: number | undefined = undefined;
  private readonly reader: GroupReader;
  private running = false;
  private closed = false;
  private skipped = 0;
  private readonly choice: MemberChoice;
  private takes: SingleTake[] = [];
  private readonly later = new Timer({ onTimer: () => this.run() });
  /** The first message that no member took, and when it expires. */
  private head = { sequence: 0, messageTtl: 0, expires: 0 };
  private readonly headTimer = new Timer({ onTimer: () => this.run() });

  constructor(private readonly group: Group) {
    this.reader = new GroupReader(group, () => this.run());
    this.choice = new MemberChoice(group);
  }

  run(): void {
    if (this.running || this.closed) return;
    this.running = true;
    this.skipped = 0;
    while (this.step()) {
      if (this.skipped < MAX_SKIPPED) continue;
      this.group.queue.timers.start(this.later, 0);
      break;
    }
    this.running = false;
    this.group.readyMessages.check();
  }

  /** Makes one delivery or one preparation for it. Returns whether there may be more to do. */
  private step(): boolean {
    const { group } = this;
    const take = this.takes[0];
    if (take !== undefined && (group.paused || (take.settled && group.readyCount === 0))) {
      this.takes.shift();
      take.done(false);
      return true;
    }
    const member = take?.member ?? (group.paused ? undefined : this.choice.next());
    if (member === undefined) return group.rules.expireHead && this.expireHead();
    return group.states.readyCount > 0 ? this.redeliver(member) : this.deliverNew(member);
  }

  /** Has one message delivered to a member, before others get any. */
  take(member: Member, done: (found: boolean) => void): void {
    const take = { member, done, settled: false };
    this.takes.push(take);
    this.group.queue.publishBuffer.whenSettled(() => {
      take.settled = true;
      this.group.pump();
    });
  }

  /** A member has left. What it asked for is not answered. */
  forget(member: Member): void {
    if (this.takes.length > 0) this.takes = this.takes.filter((take) => take.member !== member);
  }

  /**
   * While no member takes messages: settles the first one if its time is over, and otherwise waits for that. Returns whether there
   * may be more to do.
   */
  private expireHead(): boolean {
    const { group, head } = this;
    const { queue, states } = group;
    const ready = states.firstReady(1);
    const sequence = ready?.first ?? queue.firstFrom(group.next);
    if (sequence > queue.last || sequence >= queue.arriving || group.deadLetterer.size >= MAX_DEAD) return false;
    const { messageTtl } = queue.options;
    if (head.sequence !== sequence || head.messageTtl !== messageTtl) {
      const chunk = this.reader.chunkAt(sequence);
      if (chunk === undefined) return false;
      const { expires } = timesOf(chunk.bytes, chunk.offsetOf(sequence), messageTtl);
      this.head = { sequence, messageTtl, expires };
    }
    const left = this.head.expires - queue.time();
    if (left > 0) {
      if (group.members.length === 0) this.reader.rest();
      if (left < Number.POSITIVE_INFINITY) queue.timers.start(this.headTimer, Math.min(left, MAX_DELAY));
      return false;
    }
    this.skipped++;
    if (ready === undefined) {
      if (sequence > group.next) group.settle(group.next, sequence - 1);
      group.advanceTo(sequence + 1);
    }
    group.expire(sequence);
    return true;
  }

  /** How many messages the member gets now. */
  private share(member: Member, available: number): number {
    return this.takes.length > 0 ? 1 : this.choice.share(member, available);
  }

  private deliverNew(member: Member): boolean {
    const { group } = this;
    const { queue, next } = group;
    const end = Math.min(queue.last, group.storage.reserved);
    if (next > end) {
      if (next <= queue.last) group.changed();
      return false;
    }
    if (group.deadLetterer.size >= MAX_DEAD) return false;
    const present = queue.firstFrom(next);
    if (present > next) {
      group.advanceTo(present);
      group.settle(next, present - 1);
      return true;
    }
    const chunk = this.reader.chunkAt(next);
    if (chunk === undefined) return false;
    const { bytes } = chunk;
    const careful = group.filter !== undefined || queue.removed.size > 0 || queue.options.messageTtl > 0;
    const { maybeDelivered } = group.storage;
    const redelivered = next <= maybeDelivered;
    const same = redelivered ? Math.min(end, maybeDelivered) : end;
    const bound = Math.min(chunk.last, same, next + this.share(member, end - next + 1) - 1);
    const start = this.reader.offsetOf(chunk, next);
    const maxBytes = Math.min(RUN_BYTES, member.port.maxMessage);
    let at = start;
    let sequence = next;
    let skip = false;
    while (sequence <= bound) {
      const length = readU32(bytes, at);
      if (length > member.port.maxMessage || (sequence > next && at + length - start > maxBytes)) break;
      skip = (careful || isTimed(bytes, at)) && !this.isDue(chunk, at, sequence);
      if (skip) break;
      at += length;
      sequence++;
    }
    this.reader.advance(chunk, sequence, at);
    if (sequence > next) this.deliver(member, chunk, start, at, next, sequence - 1, 0, redelivered);
    if (skip) this.skip(chunk, at, sequence);
    else if (sequence === next) {
      this.reader.advance(chunk, sequence + 1, at + readU32(bytes, at));
      this.deliverLarge(chunk, at, { first: sequence, last: sequence, count: 0, fresh: !redelivered });
    }
    return true;
  }

  /** Whether the message matches the group's filter, which may have changed since it was read, and was not removed. */
  private isWanted(bytes: Uint8Array, at: number, sequence: number): boolean {
    const { queue, filter } = this.group;
    return !queue.removed.has(sequence) && (filter === undefined || filter.matches(bytes, at));
  }

  /** Whether the group gets the message now: it is wanted, its delay is over and its ttl is not. */
  private isDue({ bytes }: CachedChunk, at: number, sequence: number): boolean {
    const { queue, rules } = this.group;
    const { messageTtl } = queue.options;
    if (!this.isWanted(bytes, at, sequence)) return false;
    if (messageTtl === 0 && !isTimed(bytes, at)) return true;
    const { due, expires } = timesOf(bytes, at, messageTtl);
    const now = queue.time();
    return due <= now && (now < expires || (rules.expireHead && sequence >= queue.arriving));
  }

  /** Passes over a message that is not due: it is delayed, has expired, or is settled as not wanted. */
  private skip(chunk: CachedChunk, at: number, sequence: number): void {
    this.skipped++;
    this.reader.advance(chunk, sequence + 1, at + readU32(chunk.bytes, at));
    this.putAside(chunk, at, sequence, true);
  }

  /** `fresh`: no consumer ever got the message. */
  private putAside({ bytes }: CachedChunk, at: number, sequence: number, fresh: boolean): void {
    const { group } = this;
    if (!this.isWanted(bytes, at, sequence)) {
      group.settle(sequence, sequence);
      return;
    }
    const { due, expires } = timesOf(bytes, at, group.queue.options.messageTtl);
    const now = group.queue.time();
    if (now < expires && due > now && due < expires) group.delay(sequence, due, fresh);
    else group.expire(sequence);
  }

  /**
   * Delivers a message that is too large for the next member to another one. It waits for a member that takes it, and holds up
   * nothing behind it.
   */
  private deliverLarge(chunk: CachedChunk, at: number, { first, count, fresh }: ReadyRun): void {
    const { group } = this;
    const end = at + readU32(chunk.bytes, at);
    const takers = group.members.filter(({ port }) => port.maxMessage >= end - at);
    const taker = takers.find(({ room }) => room > 0);
    if (takers.length > 0) this.tooLargeSince = undefined;
    if (taker !== undefined) {
      group.states.deliver(first, first);
      this.deliver(taker, chunk, at, end, first, first, count, !fresh);
      return;
    }
    const now = group.queue.time();
    if (takers.length === 0 && this.tooLargeSince === undefined) {
      this.tooLargeSince = now;
      const fields = { group: group.name, sequence: first, bytes: end - at };
      group.queue.log.warn(fields, 'no consumer of the group takes a message of this size');
    }
    const waited = now - (this.tooLargeSince ?? now);
    // without a dead letter queue it would be dropped, and nobody has seen it
    if (waited < TOO_LARGE_LIMIT || !group.queue.hasDeadLetters) {
      group.delay(first, now + TOO_LARGE_RETRY, fresh);
    } else group.deadLetterer.add(first, count, 'too large for every consumer');
  }

  private redeliver(member: Member): boolean {
    const { group } = this;
    const { states } = group;
    const run = states.firstReady(this.takes.length > 0 ? 1 : this.choice.shareAgain(member))!;
    const { first, last, count, fresh } = run;
    const { maxDeliveries, messageTtl } = group.queue.options;
    if (fresh && !group.storage.mayDeliverFresh) {
      group.changed();
      return false;
    }
    if (maxDeliveries > 0 && count >= maxDeliveries) {
      // it became one before a restart, or the queue allows fewer deliveries than before
      group.deadLetterer.add(first, count, 'delivered too often');
      return true;
    }
    const chunk = this.reader.chunkAt(first);
    if (chunk === undefined) return false;
    const { bytes } = chunk;
    const start = chunk.offsetOf(first);
    if (!this.isDue(chunk, start, first)) {
      this.skipped++;
      this.putAside(chunk, start, first, fresh);
      return true;
    }
    const length = readU32(bytes, start);
    if (length > member.port.maxMessage) {
      this.deliverLarge(chunk, start, run);
      return true;
    }
    let at = start + length;
    let sequence = first + 1;
    while (sequence <= Math.min(last, chunk.last)) {
      if (messageTtl > 0 || isTimed(bytes, at) || !this.isWanted(bytes, at, sequence)) break;
      if (at + readU32(bytes, at) - start > Math.min(RUN_BYTES, member.port.maxMessage)) break;
      at += readU32(bytes, at);
      sequence++;
    }
    states.deliver(first, sequence - 1);
    if (!fresh) group.countRedeliveries(sequence - first);
    this.deliver(member, chunk, start, at, first, sequence - 1, count, !fresh);
    return true;
  }

  private deliver(
    member: Member,
    { bytes }: CachedChunk,
    start: number,
    end: number,
    first: number,
    last: number,
    before: number,
    redelivered: boolean,
  ): void {
    const { group } = this;
    const count = last - first + 1;
    const deadline = group.queue.deadline();
    if (!member.noAck) member.inFlight.add(first, last, deadline);
    member.delivered += count;
    group.arm(deadline);
    // the record names what handlers have begun with
    group.changed(false);
    const take = this.takes[0]?.member === member ? this.takes.shift() : undefined;
    if (take === undefined) this.choice.served();
    member.port.deliver(bytes, start, end, { count, delivery: before + 1, redelivered });
    if (member.noAck) member.settled(first, last);
    take?.done(true);
  }

  close(): void {
    this.closed = true;
    this.reader.close();
    this.group.queue.timers.stop(this.later);
    this.group.queue.timers.stop(this.headTimer);
    for (const { done } of this.takes.splice(0)) done(false);
  }
}
