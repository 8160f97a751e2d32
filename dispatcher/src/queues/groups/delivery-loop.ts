import { readU32, Timer } from '@trunkline/proto/internal';
import type { Range } from '../ranges.js';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { isConditional, isTimed } from '../storage/stored-message.js';
import { DeliveryRate } from './delivery-rate.js';
import { DueCheck } from './due-check.js';
import type { Group } from './group.js';
import { GroupReader } from './group-reader.js';
import { expiresUnread, HeadExpiry } from './head-expiry.js';
import { KeyScanner } from './key-scanner.js';
import type { Member } from './member.js';
import { MemberChoice } from './member-choice.js';
import type { ReadyRun } from './message-states.js';
import { OversizedMessages } from './oversized-messages.js';
import { Rebalancer } from './rebalancer.js';
import { TurnBudget } from './turn-budget.js';

/** Maximum size of one delivery batch, in bytes. A single message may exceed the limit. */
const RUN_BYTES = 65536;
/** The delivery loop yields to the event loop after skipping this many messages. */
const MAX_SKIPPED = 2048;
/** Delay before deliveries resume after an internal error, in ms. */
const FAULT_RETRY = 1000;
/** Delay before retrying a message that must not run beside another suspect of a crash, in ms. */
const SUSPECT_RETRY = 1000;

/** A consumer's pending request for a single message, as with AMQP `basic.get`. */
interface SingleTake {
  readonly member: Member;
  readonly done: (found: boolean) => void;
}

/** Delivers a consumer group's messages to its consumers. */
export class DeliveryLoop {
  readonly reader: GroupReader;
  private running = false;
  private closed = false;
  private readonly skips: TurnBudget;
  /** Whether the current round has skipped a message. */
  private hasSkipped = false;
  /** The group's number of expired messages when the loop last had nothing left to do. */
  private expiredAtRest = 0;
  private readonly choice: MemberChoice;
  private readonly check: DueCheck;
  private headExpiry: HeadExpiry | undefined = undefined;
  private lazyScanner: KeyScanner | undefined = undefined;
  private oversized: OversizedMessages | undefined = undefined;
  private rebalancer: Rebalancer | undefined = undefined;
  private rate: DeliveryRate | undefined = undefined;
  /** Maximum number of messages that the current step may deliver. */
  private allowance = Number.POSITIVE_INFINITY;
  private takes: SingleTake[] = [];
  private readonly later = new Timer({ onTimer: () => this.run() });

  constructor(private readonly group: Group) {
    this.reader = new GroupReader(group, () => this.run());
    this.skips = new TurnBudget(group.queue, MAX_SKIPPED, () => this.run());
    this.choice = new MemberChoice(group);
    this.check = new DueCheck(group);
  }

  private get scanner(): KeyScanner {
    this.lazyScanner ??= new KeyScanner(this.group, this.reader, this.check, this);
    return this.lazyScanner;
  }

  get tooLargeSince(): number | undefined {
    return this.oversized?.since;
  }

  /** Whether the loop has used up its time slice, and continues in the next turn of the event loop. */
  get hasYielded(): boolean {
    return this.skips.isUsedUp && !this.closed;
  }

  /** Whether messages have expired, and the loop needs another turn or a read to find out if more have. */
  get isExpiring(): boolean {
    return this.group.expired > this.expiredAtRest && !this.closed && (this.hasYielded || this.reader.isWaiting);
  }

  get isRateLimited(): boolean {
    return this.rate?.isWaiting === true;
  }

  /** Whether the group has unread messages, and no limit keeps it from reading them. */
  private get canRead(): boolean {
    const { group } = this;
    return group.next <= group.lastReadable && !group.hasTooManyDeadLetters;
  }

  run(): void {
    if (this.running || this.closed) return;
    try {
      this.deliverAll();
    } catch (error) {
      // The caller may be a commit or a read, which other groups depend on.
      const { timers, host } = this.group.queue;
      this.running = false;
      if (!this.closed) timers.start(this.later, FAULT_RETRY);
      host.fault(error);
    }
  }

  private deliverAll(): void {
    this.running = true;
    // A loop that has yielded still delivers, up to the next message that it has to skip.
    this.hasSkipped = false;
    this.reader.beginRound();
    this.group.keyOrder?.release();
    while (this.step() || this.scan()) if (this.hasSkipped && this.skips.isUsedUp) break;
    this.group.keyOrder?.watch();
    this.running = false;
    if (!this.hasYielded && !this.reader.isWaiting) this.expiredAtRest = this.group.expired;
    this.reader.rest();
    this.group.readyMessages.check();
    this.group.losses.reportRecorded();
    if (this.group.members.length < 2 || this.group.rules.deal !== 'share' || this.closed) return;
    this.rebalancer ??= new Rebalancer(this.group);
    this.rebalancer.watch();
  }

  private scan(): boolean {
    const { keyOrder } = this.group;
    return keyOrder !== undefined && !this.closed && this.scanner.step(keyOrder);
  }

  /** Counts a message that was handled without a delivery toward the time slice. */
  countSkip(): void {
    this.hasSkipped = true;
    this.skips.spend();
  }

  /** Performs one delivery or one preparatory step. Returns true if more work may be possible. */
  private step(): boolean {
    const { group } = this;
    const take = this.takes[0];
    this.check.beginDelivery();
    if (take !== undefined && (group.paused || group.readyCount === 0)) {
      this.takes.shift();
      take.done(false);
      return true;
    }
    const unlisted = group.keyOrder?.firstUnlisted();
    if (unlisted !== undefined) return this.scanner.relist(group.keyOrder!, unlisted);
    const member = take?.member ?? (group.paused ? undefined : this.choice.next());
    if (member === undefined || !this.updateAllowance()) return expiresUnread(group) && this.expireHead();
    if (group.queue.holdsDeliveries()) return false;
    const { selection, overdue } = member;
    if (overdue !== undefined && take === undefined) return this.deliverOverdue(member, overdue);
    if (member.turns > 0 && take === undefined) return this.deliverInTurn(member);
    if (selection === undefined && group.states.readyCount === 0) return this.deliverNew(member);
    const max = take === undefined ? Math.min(this.allowance, this.choice.redeliveryShare(member)) : 1;
    const run = this.nextReady(member, max);
    if (run !== undefined) {
      const isBypassing = run.count > 0 && take === undefined && this.choice.isSecondBest;
      return isBypassing ? this.deliverAroundRetry(member, run) : this.redeliver(member, run);
    }
    // If no message matches this consumer's own filter, the next iteration chooses another consumer.
    return selection?.isExhausted === true || this.deliverNew(member);
  }

  /** Returns the oldest ready messages that the consumer may receive, or in an ordered queue those whose turn it is. */
  private nextReady({ selection }: Member, max: number): ReadyRun | undefined {
    const { states, keyOrder } = this.group;
    if (selection === undefined) return keyOrder?.turns.next(max, undefined) ?? states.firstReady(max);
    const oldest = selection.firstReady(max);
    return oldest && (keyOrder?.turns.next(max, selection) ?? oldest);
  }

  /** Returns whether the queue's `rate` allows a delivery now. */
  private updateAllowance(): boolean {
    const { queue } = this.group;
    const { rate } = queue.options;
    if (rate !== undefined) this.rate ??= new DeliveryRate(queue, () => this.run());
    this.allowance = rate === undefined ? Number.POSITIVE_INFINITY : this.rate!.allowance(rate);
    return this.allowance > 0;
  }

  /** Gives a place that a failing retry has freed to a message that has never failed, if one waits. */
  private deliverInTurn(member: Member): boolean {
    const untried = member.untried.first();
    if (untried === undefined && !this.canRead) {
      member.turns = 0;
      return true;
    }
    const { delivered } = member;
    this.allowance = Math.min(this.allowance, member.turns);
    const isMore = untried === undefined ? this.deliverNew(member) : this.redeliver(member, untried);
    member.turns -= member.delivered - delivered;
    return isMore;
  }

  /**
   * Serves a consumer that has rejected its last message while the healthier consumers are busy. It gets the messages
   * that have never failed, and then the retries that are not last attempts. A single timeout does not exclude it from the rest.
   */
  private deliverAroundRetry(member: Member, retry: ReadyRun): boolean {
    const first = member.untried.first();
    if (first === undefined && this.canRead) return this.deliverNew(member);
    const run = first ?? member.retryBypass.repeatable.first() ?? (member.health.hasTimedOutOnce ? retry : undefined);
    return run !== undefined && this.redeliver(member, run);
  }

  /** Serves a consumer whose handlers have timed out, until it has received the messages that they held up. */
  private deliverOverdue(member: Member, { first, last }: Range): boolean {
    const { states, next } = this.group;
    const run = states.firstReady(1, first);
    const hasUnread = next <= last && this.canRead && member.selection?.isExhausted !== true;
    if (run === undefined && hasUnread) return this.deliverNew(member);
    if (run === undefined || run.first > last) member.clearOverdue();
    else if (member.selection?.hasExcluded(run.first) || (this.choice.isSecondBest && run.count > 0)) {
      this.countSkip();
      member.skipOverdue(run.first);
    } else return this.redeliver(member, run);
    return true;
  }

  /** Requests a single message for a consumer, ahead of deliveries to the other consumers in the group. */
  take(member: Member, done: (found: boolean) => void): void {
    this.takes.push({ member, done });
  }

  /** Discards the pending single-message fetches of a consumer that has left the group, without answering them. */
  forget(member: Member): void {
    if (this.takes.length > 0) this.takes = this.takes.filter((take) => take.member !== member);
  }

  private expireHead(): boolean {
    this.headExpiry ??= new HeadExpiry(this.group, this.reader, this.check, () => this.run());
    const hasPassed = this.headExpiry.step();
    if (hasPassed) this.countSkip();
    return hasPassed;
  }

  /** Returns the number of messages to deliver to the consumer in this batch. */
  private share(member: Member, available: number): number {
    return this.takes.length > 0 ? 1 : Math.min(this.allowance, this.choice.share(member, available));
  }

  private deliverNew(member: Member): boolean {
    const { group } = this;
    const { queue, next, keyOrder } = group;
    const end = Math.min(queue.last, group.storage.reserved);
    if (next > end) {
      if (next <= queue.last) group.changed();
      return false;
    }
    if (!this.canRead || keyOrder?.willFill(member)) return false;
    if (group.passRemoved()) return true;
    const chunk = this.reader.chunkAt(next);
    if (chunk === undefined) return false;
    const { bytes } = chunk;
    const needsChecks = group.filter !== undefined || (queue.removed.last ?? 0) >= next || queue.options.messageTtl > 0;
    const { maybeDelivered } = group.storage;
    const redelivered = next <= maybeDelivered;
    const same = redelivered ? Math.min(end, maybeDelivered) : end;
    const bound = Math.min(chunk.last, same, next + this.share(member, end - next + 1) - 1);
    const start = this.reader.offsetOf(chunk, next);
    const maxBytes = Math.min(RUN_BYTES, member.port.maxMessage);
    let at = start;
    let sequence = next;
    let skip = false;
    let excluded = false;
    let held = false;
    let due: number | undefined;
    while (sequence <= bound) {
      if (keyOrder !== undefined) {
        if (keyOrder.limit !== undefined && sequence > next) break;
        due = keyOrder.dueBefore(bytes, at);
        if (due !== undefined) break;
        held = group.wants(bytes, at, sequence) && keyOrder.mustWait(bytes, at, sequence);
        if (held) break;
      }
      const length = readU32(bytes, at);
      if (length > member.port.maxMessage || (sequence > next && at + length - start > maxBytes)) break;
      skip = (needsChecks || isConditional(bytes, at)) && !this.check.isDue(chunk, at, sequence);
      excluded = !skip && !member.selects(bytes, at);
      if (skip || excluded) break;
      at += length;
      sequence++;
    }
    this.reader.advance(chunk, sequence, at);
    if (sequence > next) this.deliver(member, chunk, start, at, next, sequence - 1, 0, redelivered);
    if (due !== undefined) return sequence > next || this.scanner.join(keyOrder!, due, next);
    if (held) this.hold(chunk, at, sequence);
    else if (skip) this.skip(chunk, at, sequence);
    else if (excluded) {
      this.reader.advance(chunk, sequence + 1, at + readU32(bytes, at));
      group.leaveReady(sequence);
      this.exclude(member, sequence);
    } else if (sequence === next) {
      this.reader.advance(chunk, sequence + 1, at + readU32(bytes, at));
      if (!this.check.isDue(chunk, at, sequence)) this.check.deferOrSettle(chunk, at, sequence);
      else this.deliverLarge(chunk, at, { first: sequence, last: sequence, count: 0, fresh: !redelivered });
    }
    return true;
  }

  /** Records that a message does not match a consumer's own filter. */
  private exclude({ selection }: Member, sequence: number): void {
    this.countSkip();
    selection?.exclude(sequence);
  }

  /** Advances past a message that must wait for its due time or for an earlier one with its key. */
  private hold(chunk: CachedChunk, at: number, sequence: number): void {
    this.countSkip();
    this.reader.advance(chunk, sequence + 1, at + readU32(chunk.bytes, at));
    this.group.keyOrder?.withhold(chunk.bytes, at, sequence);
  }

  /** Advances past a message that is delayed, expired or filtered out. */
  private skip(chunk: CachedChunk, at: number, sequence: number): void {
    this.countSkip();
    this.reader.advance(chunk, sequence + 1, at + readU32(chunk.bytes, at));
    this.check.deferOrSettle(chunk, at, sequence);
  }

  /** Redirects a message that exceeds the chosen consumer's size limit. */
  private deliverLarge(chunk: CachedChunk, at: number, run: ReadyRun): void {
    this.oversized ??= new OversizedMessages(this.group);
    const taker = this.oversized.findTaker(chunk.bytes, at, run);
    if (taker === undefined) return;
    const { first, count, fresh } = run;
    this.group.states.deliver(first, first);
    this.deliver(taker, chunk, at, at + readU32(chunk.bytes, at), first, first, count, !fresh);
  }

  private redeliver(member: Member, run: ReadyRun): boolean {
    const { group } = this;
    const { states, keyOrder, interruptions } = group;
    const { first, last, count, fresh } = run;
    const { maxDeliveries, messageTtl } = group.queue.options;
    if (fresh && !group.storage.mayDeliverFresh) {
      group.changed();
      return false;
    }
    if (maxDeliveries > 0 && count >= maxDeliveries) {
      // Dead-letter messages that have already reached `maxDeliveries`. This happens after a restart or after the limit
      // has been lowered.
      this.countSkip();
      group.deadLetterer.add(first, count, 'delivered too often');
      return true;
    }
    const chunk = this.reader.chunkAt(first);
    if (chunk === undefined) return false;
    const { bytes } = chunk;
    const start = chunk.offsetOf(first);
    group.queue.chunks.noteSize(first, readU32(bytes, start));
    // Only a message that was in flight when the queue became ordered can be ready out of turn.
    if (keyOrder?.mustHold(bytes, start, first)) {
      this.countSkip();
      states.hold(first);
      return true;
    }
    if (!this.check.isDue(chunk, start, first)) {
      this.countSkip();
      this.check.deferOrSettle(chunk, start, first, run);
      return true;
    }
    if (!member.selects(bytes, start)) {
      this.exclude(member, first);
      return true;
    }
    const length = readU32(bytes, start);
    if (length > member.port.maxMessage) {
      this.deliverLarge(chunk, start, run);
      return true;
    }
    if (group.mustWait(member, first)) return this.postpone(member, first);
    const isAlone = group.runsAlone(first) && this.takes.length === 0;
    if (isAlone && member.inFlight.size > 0) {
      member.isolateFor(first);
      return true;
    }
    let at = start + length;
    let sequence = first + 1;
    while (!isAlone && sequence <= Math.min(last, chunk.last) && !group.isSuspect(sequence)) {
      if (messageTtl > 0 || isTimed(bytes, at) || !group.wants(bytes, at, sequence)) break;
      if (keyOrder?.mustHold(bytes, at, sequence)) break;
      if (!member.selects(bytes, at) || interruptions?.countOf(sequence) !== interruptions?.countOf(first)) break;
      if (at + readU32(bytes, at) - start > Math.min(RUN_BYTES, member.port.maxMessage)) break;
      group.queue.chunks.noteSize(sequence, readU32(bytes, at));
      at += readU32(bytes, at);
      sequence++;
    }
    states.deliver(first, sequence - 1);
    if (!fresh) group.countRedeliveries(sequence - first);
    this.deliver(member, chunk, start, at, first, sequence - 1, count, !fresh);
    return true;
  }

  /** Tries a message again later, with the next consumer. Others pass it, unless the consumer relies on strict order. */
  private postpone(member: Member, sequence: number): boolean {
    const { queue } = this.group;
    const isOrdered = member.window === 1 && queue.options.retry === 'immediate';
    this.choice.served();
    if (isOrdered) queue.timers.start(this.later, SUSPECT_RETRY);
    else this.group.delay(sequence, queue.time() + SUSPECT_RETRY, false);
    return !isOrdered;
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
    if (this.check.firstExpiry !== Number.POSITIVE_INFINITY) member.expiresAt(this.check.firstExpiry);
    member.noteDelivery(first, count, before > 0);
    const { rate } = group.queue.options;
    if (rate !== undefined) this.rate!.spend(rate, count);
    if (redelivered) member.lastRedelivery = member.inFlight.lastNumber;
    group.queue.counters.delivered += count;
    group.arm(deadline);
    // Schedule a write of the consumer group's state, because the stored state lists the messages that handlers have
    // started.
    group.changed(false);
    const take = this.takes[0]?.member === member ? this.takes.shift() : undefined;
    if (take === undefined) this.choice.served();
    const delivery = before + (group.interruptions?.countOf(first) ?? 0) + 1;
    member.port.deliver(bytes, start, end, { count, delivery, redelivered });
    if (member.noAck) member.settled(first, last);
    take?.done(true);
  }

  close(): void {
    this.closed = true;
    this.reader.close();
    this.rebalancer?.close();
    this.rate?.close();
    this.group.queue.timers.stop(this.later);
    this.skips.close();
    this.headExpiry?.close();
    this.lazyScanner?.close();
    for (const { done } of this.takes.splice(0)) done(false);
  }
}
