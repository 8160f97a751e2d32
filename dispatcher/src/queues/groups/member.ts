import { DeprecatedMember } from '../../deprecated.js';
import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { InFlight } from './in-flight.js';

/**
 * What all messages of one delivery have in common.
 * @internal
 */
export interface DeliveryTerms {
  /** Number of messages. */
  readonly count: number;
  /** How often they were delivered, this time counted. Deliveries that no handler began with do not count. */
  readonly delivery: number;
  /** Whether a consumer may have got them before. */
  readonly redelivered: boolean;
}

/**
 * Receives a member's messages. Calls are synchronous and must not throw.
 * @internal
 */
export interface MemberPort {
  /** How many messages the receiver takes now. When that rises from 0, the receiver calls the member's `wake`. */
  readonly room: number;
  /** The largest message that the receiver takes, bytes. */
  readonly maxMessage: number;
  /** Stored messages back to back in `bytes`, which must not be written. */
  deliver(bytes: Uint8Array, start: number, end: number, terms: DeliveryTerms): void;
  /** The member has these messages no more: one took too long, and those behind it go to others, too. */
  recall(ranges: readonly Range[]): void;
  /** `count` messages in this range were dropped before any member of the group got them. */
  lost(count: number, first: number, last: number, reason: string): void;
  /** The queue or the group is gone, and no message follows. */
  ended(reason: string): void;
}

/**
 * What a consumer asks for when it joins a group.
 * @internal
 */
export interface MemberTerms {
  /** The member has at most so many messages in flight. With 0 it gets those only that it asks for one by one. */
  readonly window: number;
  /** With deals in turns, members with a lower one get what those with a higher one have no room for. Default: 0. */
  readonly priority?: number;
  /** What is delivered is settled: the member acknowledges nothing, and its window is no bound. */
  readonly noAck?: boolean;
  /** How many messages it handles at once. 0: it does not say when it begins with one, so each delivery counts. */
  readonly concurrency?: number;
  /** Names a consumer without a group through its sessions. Its group waits for it when a session is lost. */
  readonly consumer?: string;
}

/** What a consumer says of itself with each settlement. */
export interface MemberProgress {
  /** How many of the messages that were delivered to it, in their order, a handler has begun with. */
  readonly begun: number;
  /** How many messages it had received. 0: it does not say. */
  readonly received: number;
}

const UNKNOWN: MemberProgress = Object.freeze({ begun: 0, received: 0 });

/**
 * One consumer of a group, and its messages in flight.
 * @internal
 */
export class Member extends DeprecatedMember {
  readonly inFlight: InFlight;
  /** The member has at most so many messages in flight. */
  window: number;
  readonly priority: number;
  readonly noAck: boolean;
  readonly consumer: string | undefined = undefined;
  acked = 0;
  delivered = 0;
  /** How many messages the consumer had received when it sent what is being handled. */
  private received = Number.POSITIVE_INFINITY;

  constructor(
    readonly group: Group,
    readonly port: MemberPort,
    { window, concurrency = 0, consumer, priority = 0, noAck = false }: MemberTerms,
  ) {
    super();
    this.window = window;
    this.priority = priority;
    this.noAck = noAck;
    this.consumer = consumer;
    this.inFlight = new InFlight(concurrency);
  }

  /**
   * How many messages the member may get now. One whose handlers are all over their time gets one, to try it: a consumer
   * that acknowledges by itself may have free handlers and others of its messages for long.
   */
  get room(): number {
    const { size, bufferedCount, isStuck } = this.inFlight;
    const free = this.window - size;
    const room = isStuck ? Math.min(free, 1 - bufferedCount) : free;
    return room <= 0 ? 0 : Math.min(room, this.port.room);
  }

  /** The consumer was accepted and is ready for its first messages. */
  start(): void {
    this.group.notifyLost();
    this.group.pump();
  }

  wake(): void {
    this.group.pump();
  }

  /** How far the consumer is. It counts for the settlements that are handled until the next call. */
  progress({ begun, received }: MemberProgress = UNKNOWN): void {
    this.received = received === 0 ? Number.POSITIVE_INFINITY : received;
    if (received === 0) return;
    const deadline = this.group.queue.deadline();
    this.inFlight.begin(begun, deadline);
    this.group.arm(deadline);
  }

  /**
   * Acknowledges messages. `done` is called when that is stored, with the ranges that were not in flight to the member:
   * late, repeated, foreign and unknown ones. They do not affect the others.
   */
  ack(ranges: readonly Range[], done: (failed: readonly Range[]) => void): void {
    const { group } = this;
    const taken = this.settle(ranges);
    if (taken.parts.length === 0) {
      done(taken.failed);
      return;
    }
    group.storage.whenStored(() => done(taken.failed));
    group.pump();
  }

  /** Acknowledges messages without waiting for the store. Returns the ranges that were not in flight to the member. */
  ackSoon(ranges: readonly Range[]): readonly Range[] {
    const { failed } = this.settle(ranges);
    this.group.pump();
    return failed;
  }

  private settle(ranges: readonly Range[]): TakenRanges {
    const taken = this.take(ranges);
    for (const { first, last } of taken.parts) this.settled(first, last);
    return taken;
  }

  /** The member is done with these messages. */
  settled(first: number, last: number): void {
    this.group.settle(first, last);
    this.acked += last - first + 1;
    this.group.queue.counters.acknowledged += last - first + 1;
  }

  /** Requeues messages, for a redelivery after `delay` ms. Returns the ranges that were not in flight to the member. */
  nack(ranges: readonly Range[], delay: number, reason: string): readonly Range[] {
    const taken = this.take(ranges);
    this.group.requeue(taken.parts, delay, reason || 'rejected');
    this.group.pump();
    return taken.failed;
  }

  /**
   * Gives messages back that no consumer shall get again: they become dead letters. Returns the ranges that were not in flight to
   * the member.
   */
  reject(ranges: readonly Range[]): readonly Range[] {
    const taken = this.take(ranges);
    this.group.reject(taken.parts, 'rejected', 1);
    this.group.pump();
    return taken.failed;
  }

  /**
   * Asks for one message, whatever the member's window. `done` is called after it was delivered, or with `false` where none
   * waits: at once, or when what was published before is stored and read.
   */
  takeOne(done: (found: boolean) => void): void {
    this.group.takeOne(this, done);
  }

  /** The member gets no more messages, and keeps those in flight until it leaves. */
  retire(): void {
    this.window = 0;
    this.group.pump();
  }

  /**
   * Moves the deadline of messages to `time` ms from now, or by the queue's `ackTimeout` if `time` is 0. Returns the
   * ranges that were not in flight to the member.
   */
  extend(ranges: readonly Range[], time: number): readonly Range[] {
    const { queue } = this.group;
    return this.take(ranges, time > 0 ? queue.clock.now() + time : queue.deadline()).failed;
  }

  /** `extended`: the messages stay in flight until then. */
  private take(ranges: readonly Range[], extended?: number): TakenRanges {
    const { inFlight, received, group } = this;
    const deadline = group.queue.deadline();
    const parts: Range[] = [];
    const failed: Range[] = [];
    for (const { first, last } of ranges) {
      let next = first;
      const taken =
        extended === undefined
          ? inFlight.take(first, last, received, deadline)
          : inFlight.extend(first, last, received, extended);
      for (const part of taken) {
        if (part.first > next) failed.push({ first: next, last: part.first - 1 });
        parts.push(part);
        next = part.last + 1;
      }
      if (next <= last) failed.push({ first: next, last });
    }
    // the next ones are begun with now
    group.arm(Math.min(deadline, extended ?? deadline));
    return { parts, failed };
  }

  /** `lost`: the consumer is gone without a word. Otherwise it has said before what it had begun with. */
  leave(lost = true): void {
    this.group.leave(this, lost);
  }
}

interface TakenRanges {
  readonly parts: readonly Range[];
  readonly failed: readonly Range[];
}
