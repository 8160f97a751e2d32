import { MAX_DELAY, Timer, type TimerOwner } from '@trunkline/proto';
import type { MessageFilter, QueueScheduling } from '../options.js';
import type { Queue } from '../queue.js';
import { type Range, Ranges } from '../ranges.js';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { isForGroup } from '../storage/stored-message.js';
import { backoffDelay } from './backoff.js';
import { CrashSuspects } from './crash-suspects.js';
import { DeadLetterer } from './dead-letterer.js';
import { DeliveryLoop } from './delivery-loop.js';
import { currentPort, type FirstMemberPort } from './first-member-port.js';
import type { GroupState, LostMessages } from './group-record.js';
import { type GroupRules, groupDefaults } from './group-rules.js';
import { GroupStorage } from './group-storage.js';
import type { Reclaimed } from './in-flight.js';
import { type KeyLimit, KeyOrder } from './key-order.js';
import { Member, type MemberPort, type MemberTerms, type RetryDelay } from './member.js';
import { PAGE_MESSAGES, State } from './message-page.js';
import type { MessageStates } from './message-states.js';
import { ReadyMessages } from './ready-messages.js';
import { StallGrace } from './stall-grace.js';

/** Maximum number of delayed messages released per timer event, so that other work is not starved. */
const MAX_DUE_AT_ONCE = 4096;
/** Maximum number of messages whose interrupted deliveries are counted. Every commit of the group writes the counts. */
const MAX_INTERRUPTED = 1024;

const DELETION_CAUSES = new Map([
  ['expired', 'their TTL expired'],
  ['maxlen', 'the queue exceeded x-max-length or x-max-length-bytes'],
  ['rejected', 'a consumer rejected them'],
  ['delivered too often', 'they reached maxDeliveries or x-delivery-limit'],
]);
/**
 * A consumer group: consumers that share one read position in a queue. Each message is unread, in flight to a consumer,
 * waiting (for redelivery, a delay, its key or dead-lettering), or settled (finished).
 * @internal
 */
export class Group implements TimerOwner {
  readonly states: MessageStates;
  /** The group's consumers, sorted by descending priority. */
  readonly members: Member[] = [];
  readonly readyMessages = new ReadyMessages(this);
  readonly storage: GroupStorage;
  /** Number of messages that the group's consumers have acknowledged since the dispatcher started. */
  acknowledged = 0;
  private nextUnread: number;
  private currentRules: GroupRules = groupDefaults;
  private unreported: LostMessages;
  /** Reported one by one, because a consumer without a group still waits for the messages between them. */
  private missed: Range[] | undefined = undefined;
  private isPaused: boolean;
  private isClosed = false;
  private readonly totals = { redelivered: 0, deadLettered: 0, expired: 0 };
  private isStopped = false;
  private wasConsumed: boolean;
  /** Deliveries that the dispatcher has interrupted, by sequence number. They raise the delivery count, but have not failed. */
  private interrupted: Map<number, number> | undefined = undefined;
  // The timer and the helpers are created on first use, which saves 1.6 kB per idle group.
  private timer: Timer | undefined = undefined;
  private loop: DeliveryLoop | undefined = undefined;
  private letterer: DeadLetterer | undefined = undefined;
  private grace: StallGrace | undefined = undefined;
  private suspects: CrashSuspects | undefined = undefined;
  private keys: KeyOrder | undefined = undefined;

  constructor(
    readonly queue: Queue,
    /**
     * The group's name. Empty for the private group of a consumer that named no group. Private groups are never stored.
     */
    readonly name: string,
    private currentFilter: MessageFilter | undefined,
    { next, reserved, lost, states, paused = false, hadConsumer = false }: GroupState,
  ) {
    this.states = states;
    this.nextUnread = next;
    this.unreported = lost;
    this.isPaused = paused;
    this.wasConsumed = hadConsumer;
    this.storage = new GroupStorage(this, reserved);
    if (queue.options.order === 'key') this.keys = new KeyOrder(this);
    this.arm();
  }

  private get deliveryLoop(): DeliveryLoop {
    this.loop ??= this.adopt(new DeliveryLoop(this));
    return this.loop;
  }

  get deadLetterer(): DeadLetterer {
    this.letterer ??= this.adopt(new DeadLetterer(this));
    return this.letterer;
  }

  get crashSuspects(): CrashSuspects {
    this.suspects ??= new CrashSuspects(this);
    return this.suspects;
  }

  /** Undefined unless the queue has `"order": "key"`. */
  get keyOrder(): KeyOrder | undefined {
    return this.keys;
  }

  /** The limit of an ordered queue that keeps the group from reading its unread messages, if any. */
  get keyLimit(): KeyLimit | undefined {
    return this.next <= this.queue.last ? this.keys?.limit : undefined;
  }

  /** Sequence number of the last message that the group has read or may read now. */
  get lastReadable(): number {
    return this.keyLimit === undefined ? this.queue.last : this.next - 1;
  }

  /** Whether the next delivery waits for the queue's `rate`. */
  get isRateLimited(): boolean {
    return this.queue.options.rate !== undefined && this.loop?.isRateLimited === true;
  }

  /** Closes the helper immediately if the consumer group has already stopped, so that the helper starts no timer. */
  private adopt<Helper extends { close(): void }>(helper: Helper): Helper {
    if (this.isStopped) helper.close();
    return helper;
  }

  /** Number of messages that have not reached the dead letter queue yet. */
  get pendingDeadLetters(): number {
    return this.letterer?.size ?? 0;
  }

  /** Whether the group is in the middle of expiring many messages. */
  get isExpiring(): boolean {
    return this.loop?.isExpiring === true;
  }

  /** Whether dead letters are about to be sent, or the group has yet to find out if more messages have expired. */
  get isDeadLettering(): boolean {
    if (this.isStopped || !this.queue.hasDeadLetters) return false;
    return this.isExpiring || this.letterer?.isBusy === true || this.loop?.reader.isWaiting === true;
  }

  /** Sequence number of the first message that the group has not read. */
  get next(): number {
    return this.nextUnread;
  }

  get filter(): MessageFilter | undefined {
    return this.currentFilter;
  }

  get rules(): GroupRules {
    return this.currentRules;
  }

  /**
   * Messages that the queue dropped while the group had no consumers. The loss is reported to the next consumers that
   * join.
   */
  get lost(): LostMessages {
    return this.unreported;
  }

  /** Whether an operator has paused deliveries. Consumers can still acknowledge messages in flight. */
  get paused(): boolean {
    return this.isPaused;
  }

  get closed(): boolean {
    return this.isClosed;
  }

  get redelivered(): number {
    return this.totals.redelivered;
  }

  get deadLettered(): number {
    return this.totals.deadLettered;
  }

  get expired(): number {
    return this.totals.expired;
  }

  /** Time since which the next message has exceeded the size limit of every consumer in the group, or undefined. */
  get tooLargeSince(): number | undefined {
    return this.loop?.tooLargeSince;
  }

  /** @internal False for the private group of a consumer that names none. */
  get isNamed(): boolean {
    return this.name !== '';
  }

  get durable(): boolean {
    return this.isNamed && this.queue.durable;
  }

  /** Sequence number up to which the group has finished with every message. Never decreases. */
  get position(): number {
    return this.states.position;
  }

  get inFlightCount(): number {
    let sum = 0;
    for (const member of this.members) sum += member.inFlight.size;
    return sum;
  }

  /** Number of in-flight messages that are not known to be started. */
  get prefetchedCount(): number {
    return this.members.reduce((sum, { inFlight }) => sum + inFlight.prefetchedCount, 0);
  }

  /** Number of push consumers. Consumers that only fetch single messages are not counted. */
  get consumerCount(): number {
    let count = 0;
    for (const { window } of this.members) if (window > 0) count++;
    return count;
  }

  /** Whether the group has ever had a push consumer. */
  get hadConsumer(): boolean {
    return this.wasConsumed;
  }

  /** Whether the group has messages that no connected consumer's filter allows. */
  get hasUnselected(): boolean {
    const { members } = this;
    return members.length > 0 && this.states.readyCount > 0 && members.every(({ selection }) => selection?.isExhausted);
  }

  private get unreadCount(): number {
    const { next, queue } = this;
    if (next > queue.last) return 0;
    return queue.last - next + 1 - queue.removed.countIn(next, queue.last);
  }

  /** Number of messages that still await delivery, redelivery or dead-lettering. */
  get waitingCount(): number {
    return this.unreadCount + this.states.waitingCount;
  }

  /** Number of messages that are ready for delivery. */
  get readyCount(): number {
    return this.unreadCount + this.states.readyCount;
  }

  isDone(sequence: number): boolean {
    return this.states.isSettled(sequence);
  }

  /** Whether a message has not been removed, is meant for the group, and matches the group's current filter. */
  wants(bytes: Uint8Array, at: number, sequence: number): boolean {
    const { queue, filter, name } = this;
    if (queue.removed.has(sequence) || !isForGroup(bytes, at, name)) return false;
    return filter === undefined || filter.matches(bytes, at);
  }

  /** Returns the chunk that holds a message, if the group has read it for a delivery and still has it. */
  heldChunk(sequence: number): CachedChunk | undefined {
    return this.loop?.reader.held(sequence);
  }

  /** Moves the read position: `sequence` becomes the first unread message. */
  advanceTo(sequence: number): void {
    this.nextUnread = sequence;
  }

  /** Replaces the group's delivery options and resumes delivery. Omitted options get their defaults. */
  setRules(rules: Partial<GroupRules>): void {
    this.currentRules = isComplete(rules) ? rules : { ...groupDefaults, ...rules };
    this.pump();
  }

  setFilter(filter: MessageFilter | undefined): void {
    this.currentFilter = filter;
    this.changed();
  }

  /** Applies a change of the queue's `order` or `rate`. */
  reconfigured(previous: QueueScheduling): void {
    const { order, rate } = this.queue.options;
    if (order !== previous.order) {
      this.keys?.releaseAll();
      this.keys?.close();
      this.keys = order === 'key' ? new KeyOrder(this) : undefined;
    }
    // The prefetched messages were delivered without the new rule.
    if ((order && !previous.order) || (rate && !previous.rate))
      for (const member of this.members) member.askToHandBack();
  }

  countRedeliveries(count: number): void {
    this.totals.redelivered += count;
    this.queue.counters.redelivered += count;
  }

  private countDeadLetters(count: number): void {
    this.totals.deadLettered += count;
    this.queue.counters.deadLettered += count;
  }

  // ---- Members ----

  /** Adds a consumer to the group. Deliveries begin when the caller invokes `start` on the result. */
  join(port: MemberPort | FirstMemberPort, terms: MemberTerms | number): Member {
    const member = new Member(this, currentPort(port), typeof terms === 'number' ? { window: terms } : terms);
    const { members } = this;
    let at = members.length;
    while (at > 0 && members[at - 1]!.priority < member.priority) at--;
    members.splice(at, 0, member);
    if (member.window > 0 && !this.wasConsumed) {
      this.wasConsumed = true;
      this.changed(false);
    }
    if (member.selection !== undefined) this.reportReturns();
    return member;
  }

  /** Makes the group call `Member.returned`, which only consumers that skip ready messages need. */
  reportReturns(): void {
    this.states.onReturned ??= (first, last) => {
      for (const member of this.members) member.returned(first, last);
    };
  }

  /** Notes that a new group, which asked for all messages after its position, will miss those that are deleted already. */
  missRemoved(): void {
    const { queue, next } = this;
    const missed = [...queue.removed.overlapping(next, queue.last)].map(({ first, last }) => ({
      first: Math.max(first, next),
      last,
    }));
    if (!this.isNamed) this.missed = missed;
    else for (const { first, last } of missed) this.addUnreported(last - first + 1, first, last);
  }

  private addUnreported(count: number, first: number, last: number): void {
    const { lost } = this;
    this.unreported = { count: lost.count + count, first: lost.first || first, last };
  }

  /** Tells the group's consumers about messages that the queue dropped while the group had no consumers. */
  notifyLost(): void {
    const { count, first, last } = this.lost;
    for (const { port } of count > 0 || this.missed !== undefined ? this.members : []) {
      if (count > 0) port.lost(count, first, last, 'retention');
      for (const range of this.missed ?? [])
        port.lost(range.last - range.first + 1, range.first, range.last, 'deleted');
    }
    this.missed = undefined;
    if (count === 0) return;
    this.unreported = { count: 0, first: 0, last: 0 };
    this.changed();
  }

  /** Tells a reconnected consumer without a group about its scheduled messages, in case it has missed the reports. */
  notifyScheduled(): void {
    if (this.isNamed) return;
    const { states, next } = this;
    let sequence = this.position + 1;
    for (const { first, last } of [...states.settledIn(sequence, next - 1), { first: next, last: next }]) {
      for (; sequence < first; sequence++) if (this.isScheduled(sequence)) this.reportScheduled(sequence);
      sequence = last + 1;
    }
  }

  private isScheduled(sequence: number): boolean {
    const state = this.states.stateOf(sequence);
    return (state === State.DELAYED || state === State.HELD) && this.states.countOf(sequence) === 0;
  }

  private reportScheduled(sequence: number): void {
    if (!this.isNamed) for (const { port } of this.members) port.scheduled?.(sequence);
  }

  /** Finishes a message that an operator has removed after the group had read it. */
  removed(sequence: number): void {
    if (!this.isNamed && this.isScheduled(sequence))
      for (const { port } of this.members) port.lost(0, sequence, sequence, 'removed');
    this.settle(sequence, sequence);
    for (const member of this.members) member.removed(sequence);
    this.pump();
  }

  /** Removes a consumer from the group and requeues its unacknowledged messages for the other consumers. */
  leave(member: Member, lost = true, isInterrupted = member.port.isShuttingDown === true): void {
    const at = this.members.indexOf(member);
    if (at < 0) return;
    this.members.splice(at, 1);
    this.loop?.forget(member);
    if (lost && !isInterrupted) member.worker?.lost(member);
    member.worker?.remove(member);
    if (!this.isNamed && !(lost && this.queue.groupSet.detach(this, member.consumer))) {
      this.queue.groupSet.close(this);
      return;
    }
    const taken = member.inFlight.takeAll(lost);
    if (isInterrupted) this.requeueInterrupted(taken);
    else {
      const suspects = lost && this.queue.options.maxDeliveries > 0 ? this.crashSuspects : undefined;
      const begun = suspects?.requeueExcused(taken.begun) ?? taken.begun;
      this.requeueReclaimed({ ...taken, begun }, member.retryDelay, 'the consumer left');
      suspects?.crashed(taken.begun);
    }
    this.changed(false);
    this.pump();
  }

  /** Whether a message must be the only one of its consumer. See `CrashSuspects`. */
  runsAlone(sequence: number): boolean {
    return this.suspects?.runsAlone(sequence) === true && this.rules.deal === 'share';
  }

  /** Whether a message must begin a new delivery batch, because `runsAlone` or `mustWait` may apply to it. */
  isSuspect(sequence: number): boolean {
    return this.runsAlone(sequence) || this.suspects?.roleOf(sequence) !== undefined;
  }

  /** Whether a message must wait for another job in the consumer's process. See `CrashSuspects`. */
  mustWait(member: Member, sequence: number): boolean {
    return this.suspects !== undefined && member.worker?.excludes(member, sequence) === true;
  }

  pump(): void {
    if (this.closed || this.queue.host.isRestoring) return;
    if (this.loop === undefined && this.members.length === 0 && this.waitingCount === 0) this.readyMessages.check();
    else this.deliveryLoop.run();
  }

  /** Pauses or resumes deliveries. The state survives restarts. Returns false if the state was already set. */
  pause(paused: boolean): boolean {
    if (!this.setPaused(paused)) return false;
    this.rules.pauseChanged?.(paused);
    this.pump();
    return true;
  }

  /** Like `pause`, but delivers nothing yet. */
  setPaused(paused: boolean): boolean {
    if (this.paused === paused) return false;
    this.isPaused = paused;
    this.changed();
    if (paused) for (const member of this.members) member.askToHandBack();
    return true;
  }

  /**
   * Delivers one message to a consumer regardless of its prefetch limit. The callback is told whether a message was
   * available.
   */
  takeOne(member: Member, done: (found: boolean) => void): void {
    this.deliveryLoop.take(member, done);
    this.pump();
  }

  // ---- Message outcomes ----

  /**
   * Marks messages as finished, so that the group never delivers them again. The change becomes durable with the
   * group's next commit.
   */
  settle(first: number, last: number, isAcknowledged = false): void {
    this.changed(false);
    this.queue.noteTaken(first, last);
    this.finish(first, last, isAcknowledged);
  }

  /**
   * Finishes a message that the group does not want. With a filter, the write can wait, because the group would skip the
   * message again after a crash. A new filter is stored together with the position.
   */
  skip(bytes: Uint8Array, at: number, sequence: number, isUnread: boolean): void {
    if (this.isNamed) this.queue.noteSkipped(this, bytes, at, sequence);
    if (this.filter === undefined || !isUnread) this.changed(false);
    else if (this.durable) this.queue.host.groupSkipped(this);
    this.finish(sequence, sequence, false);
  }

  /** Moves a restored group past the messages that it had skipped without storing that. */
  passTo(last: number): void {
    if (this.position >= last) return;
    this.nextUnread = Math.max(this.next, last + 1);
    this.settle(this.position + 1, last);
  }

  private finish(first: number, last: number, isAcknowledged: boolean): void {
    const { position: before, heldCount } = this.states;
    // A group that passes over many removed messages needs no states for them.
    if (last - first >= PAGE_MESSAGES - 1 && this.queue.firstFrom(first) > last) this.states.forget(first, last);
    this.states.settle(first, last);
    this.keys?.settled(first, last, heldCount - this.states.heldCount, isAcknowledged);
    if (this.states.position > before) this.queue.groupSet.advanced(before);
    // Settling in order has usually deleted the messages already.
    if (last > this.queue.floor && this.queue.groups.size > 0) this.queue.reclaimer.examine(first, last);
  }

  /**
   * Requeues messages after a negative acknowledgement, a timeout or a consumer's departure. They are redelivered ahead
   * of new messages after `delay` ms, or dead-lettered once they reach `maxDeliveries`.
   * @param counted True if a handler had started on the messages, so the delivery counts as an attempt.
   * @returns The number of messages that had failed before and are delayed now.
   */
  requeue(parts: readonly Range[], delay: RetryDelay, reason: string, counted = true): number {
    if (parts.length === 0) return 0;
    const { states } = this;
    let failedAgain = 0;
    const { maxDeliveries, retry } = this.queue.options;
    for (const { first, last } of parts) {
      if (delay === 0 && (maxDeliveries === 0 || !counted)) {
        states.requeue(first, last, counted);
        continue;
      }
      for (let sequence = first; sequence <= last; sequence++) {
        if (states.isSettled(sequence)) continue;
        const count = states.countOf(sequence) + (counted ? 1 : 0);
        states.setCount(sequence, count);
        const wait = delay === 'backoff' ? backoffDelay(retry, count, sequence) : delay;
        if (maxDeliveries > 0 && count >= maxDeliveries) this.deadLetterer.add(sequence, count, reason);
        else if (wait > 0) {
          if (counted && count > 1) failedAgain++;
          this.delay(sequence, this.queue.time() + wait, false);
        } else states.requeue(sequence, sequence, false);
      }
    }
    this.changed(false);
    return failedAgain;
  }

  /** Drops up to `count` of the oldest ready messages. Returns the number dropped. */
  dropReady(count: number, reason: 'purged' | 'maxlen'): number {
    let dropped = this.readyMessages.drop(count, reason);
    if (reason === 'purged') {
      for (const member of this.members) dropped += this.purgePrefetched(member);
      this.noteDeleted(dropped, 'the queue was purged');
    }
    this.pump();
    return dropped;
  }

  /** Drops the messages that an SDK consumer in the group of the AMQP consumers has not started. */
  private purgePrefetched(member: Member): number {
    let count = 0;
    for (const { first, last } of member.inFlight.unstarted()) {
      count += this.states.countOpen(first, last);
      this.settle(first, last);
    }
    member.askToHandBack();
    return count;
  }

  /** Dead-letters messages, or drops them if the queue has no dead letter destination. */
  reject(parts: readonly Range[], reason: string, deliveries = 0): void {
    const { states, queue } = this;
    for (const { first, last } of parts) {
      if (queue.hasDeadLetters) {
        for (let sequence = first; sequence <= last; sequence++) {
          this.deadLetterer.add(sequence, states.countOf(sequence) + deliveries, reason);
        }
        continue;
      }
      this.countDeadLetters(last - first + 1);
      this.noteDiscarded(last - first + 1, reason);
      this.settle(first, last);
    }
  }

  /** Dead-letters messages after their current attempt, or drops them if the queue has no dead letter destination. */
  failPermanently(parts: readonly Range[], reason: string): void {
    const { states, queue } = this;
    // A dead letter exchange knows only RabbitMQ's reasons, and drops a message with any other one if it returns.
    const cause = queue.options.deadLetter === 0 ? 'rejected' : reason;
    for (const { first, last } of parts) {
      for (let sequence = first; sequence <= last; sequence++) {
        if (states.isSettled(sequence)) continue;
        states.setCount(sequence, states.countOf(sequence) + 1);
        if (queue.hasDeadLetters) this.deadLetterer.add(sequence, states.countOf(sequence), cause);
        else {
          queue.host.noteFailure('queue_discarded', queue, 1);
          queue.host.noteDeleted(queue, 1, 'a handler failed them permanently', this.name, reason);
          this.countDeadLetters(1);
          this.reportDeadLetter(sequence);
          this.settle(sequence, sequence);
        }
      }
    }
  }

  private requeueReclaimed({ begun, buffered }: Reclaimed, delay: RetryDelay, reason: string): number {
    const failedAgain = this.requeue(begun, delay, reason);
    this.requeue(buffered, 0, reason, false);
    return failedAgain;
  }

  /** Requeues messages without counting a failed attempt. */
  requeueInterrupted({ begun, buffered }: Reclaimed, delay = 0): void {
    this.unfinishedInterruptions();
    this.interrupt(begun);
    this.requeue([...begun, ...buffered], delay, '', false);
  }

  /** Counts a delivery, but no failed attempt, for started messages that a shutdown, crash or operator has taken back. */
  interrupt(begun: readonly Range[]): void {
    for (const { first, last } of begun) {
      for (let sequence = first; sequence <= Math.min(last, this.next - 1); sequence++) {
        if (!this.isDone(sequence)) this.countInterruptions(sequence, 1);
      }
    }
  }

  countInterruptions(sequence: number, count: number): void {
    this.interrupted ??= new Map();
    const before = this.interruptionsOf(sequence);
    if (before > 0 || this.interrupted.size < MAX_INTERRUPTED) this.interrupted.set(sequence, before + count);
  }

  interruptionsOf(sequence: number): number {
    return this.interrupted?.get(sequence) ?? 0;
  }

  /** Forgets the interruptions of finished messages, and returns the others. */
  unfinishedInterruptions(): ReadonlyMap<number, number> | undefined {
    const { interrupted } = this;
    if (interrupted === undefined) return undefined;
    for (const sequence of interrupted.keys()) if (this.isDone(sequence)) interrupted.delete(sequence);
    if (interrupted.size === 0) this.interrupted = undefined;
    return this.interrupted;
  }

  /** Delays a message until `due`. `fresh` is true if the message has never been delivered. */
  delay(sequence: number, due: number, fresh: boolean): void {
    this.states.delay(sequence, due, fresh);
    if (fresh) this.reportScheduled(sequence);
    this.changed(false);
    this.arm();
  }

  /** Dead-letters a message whose TTL has expired, or drops it if the queue has no dead letter destination. */
  expire(sequence: number): void {
    this.totals.expired++;
    if (this.queue.hasDeadLetters) this.deadLetterer.add(sequence, this.states.countOf(sequence), 'expired');
    else {
      this.noteDiscarded(1, 'expired');
      if (this.states.stateOf(sequence) === State.READY) this.reportDeadLetter(sequence);
      this.settle(sequence, sequence);
    }
  }

  /** Notes messages that are lost because the queue has no dead letter destination. */
  noteDiscarded(count: number, reason: string): void {
    const cause = reason === 'maxlen' ? 'queue_overflow' : reason === 'expired' ? 'queue_expired' : 'queue_discarded';
    this.queue.host.noteFailure(cause, this.queue, count);
    this.noteDeleted(count, DELETION_CAUSES.get(reason) ?? reason);
  }

  private noteDeleted(count: number, cause: string): void {
    this.queue.host.noteDeleted(this.queue, count, cause, this.name);
  }

  /**
   * Marks a failed message as finished, after it was stored in the dead letter queue or dropped because no such queue
   * is configured.
   */
  finishDeadLetter(sequence: number): void {
    this.countDeadLetters(1);
    this.reportDeadLetter(sequence);
    this.settle(sequence, sequence);
    if (this.loop?.hasYielded !== true) this.pump();
  }

  /** A consumer without a group tracks its own position, and needs to know that no redelivery will follow. */
  private reportDeadLetter(sequence: number): void {
    if (!this.isNamed) for (const { port } of this.members) port.lost(0, sequence, sequence, 'dead letter');
  }

  /**
   * Requeues all in-flight messages and delayed retries at an operator's request, and returns their number. Scheduled
   * messages keep their due time.
   */
  redeliver(): number {
    let count = this.states.endRetryDelays();
    for (const { inFlight, port } of this.members) {
      for (const { first, last } of inFlight.all()) count += this.states.countOpen(first, last);
      const taken = inFlight.takeAll(false);
      this.requeueInterrupted(taken);
      port.recall([...taken.begun, ...taken.buffered]);
    }
    this.changed(false);
    this.pump();
    return count;
  }

  /** Skips messages that the queue has dropped or cannot read, and reports the loss to the group's consumers. */
  skipTo(from: number, to: number, reason: string): void {
    const { states } = this;
    const start = Math.max(from, states.position + 1);
    if (start > to) return;
    const unread = states.waitingCount > 0 ? start : Math.max(start, this.next);
    let lost = states.countOpen(start, to);
    if (this.next <= to) lost -= this.queue.removed.countIn(Math.max(start, this.next), to);
    for (const member of this.members) for (const part of member.inFlight.all()) lost -= overlap(part, start, to);
    // A group that has earlier messages to read passes over these when it reaches them.
    if (start <= this.next) {
      this.nextUnread = Math.max(this.next, to + 1);
      this.settle(start, to);
    }
    this.changed();
    if (lost <= 0) return;
    if (reason === 'damaged') this.noteDeleted(lost, 'the store cannot read them');
    for (const { port } of this.members) port.lost(lost, unread, to, reason);
    if (this.members.length === 0) this.addUnreported(lost, unread, to);
  }

  // ---- Timers ----

  /**
   * Ensures that the timer fires no later than `deadline`, which defaults to the due time of the next delayed message.
   */
  arm(deadline = this.nextDue()): void {
    if (this.closed || deadline === Number.POSITIVE_INFINITY) return;
    this.timer ??= new Timer(this);
    const { timer, queue } = this;
    const now = queue.clock.now();
    const wait = Math.min(MAX_DELAY, Math.max(0, deadline - now));
    if (!timer.active || timer.deadline > now + wait) queue.timers.start(timer, wait);
  }

  /** Returns the due time of the next delayed message on the monotonic clock. */
  private nextDue(): number {
    const { earliestDue } = this.states;
    const { clock } = this.queue;
    return earliestDue === undefined ? Number.POSITIVE_INFINITY : clock.now() + earliestDue - this.queue.time();
  }

  onTimer(): void {
    const now = this.queue.clock.now();
    let next = Number.POSITIVE_INFINITY;
    const { consumerCount } = this;
    this.grace ??= new StallGrace();
    const cutoff = this.grace.cutoff(now, now - this.timer!.deadline, this.queue.options.ackTimeout);
    for (const member of this.members) {
      const { inFlight, port, retryDelay, window } = member;
      const isAlone = window > 0 && consumerCount === 1;
      const taken = inFlight.takeDue(cutoff, isAlone ? this.queue.deadline() : undefined);
      if (taken.begun.length + taken.buffered.length > 0) {
        member.timedOut(taken.begun);
        if (port.isShuttingDown) this.requeueInterrupted(taken);
        else member.yieldPlaces(this.requeueReclaimed(taken, retryDelay, 'not acknowledged in time'));
        port.recall([...taken.begun, ...taken.buffered]);
      }
      next = Math.min(next, Math.max(inFlight.earliestDeadline, this.grace.until), member.recallExpired(now));
      next = Math.min(next, member.probe?.onTimer(now) ?? next);
    }
    if (this.states.endDelays(this.queue.time(), MAX_DUE_AT_ONCE) > 0) this.changed(false);
    this.arm(Math.min(next, this.nextDue()));
    this.pump();
  }

  // ---- Persistence ----

  /**
   * Schedules a write of the group's state to the store. A write that is not `urgent` may wait to join another commit.
   */
  changed(urgent = true): void {
    if (this.durable && !this.closed) this.queue.host.groupChanged(this, urgent);
  }

  stopTimers(): void {
    this.isStopped = true;
    if (this.timer !== undefined) this.queue.timers.stop(this.timer);
    this.loop?.close();
    this.letterer?.close();
    this.readyMessages.close();
  }

  /** Closes the group. The caller is responsible for notifying the group's consumers. */
  close(): void {
    this.isClosed = true;
    this.stopTimers();
    this.keys?.close();
    this.keys = undefined;
    this.storage.close();
    for (const member of this.members) member.worker?.remove(member);
  }

  // ---- Names of earlier releases ----

  /** @deprecated Use `isDone`. Returns a copy. */
  get acked(): Ranges {
    return rangesOf([...readSequences(this)].filter((sequence) => this.isDone(sequence)));
  }

  /** @deprecated Use `states.ready`. Returns a copy. */
  get ready(): Ranges {
    return rangesOf(this.states.ready());
  }

  /** @deprecated Use `states.countOf`. Returns a copy. */
  get counts(): Map<number, number> {
    const counts = [...readSequences(this)].map((sequence) => [sequence, this.countOf(sequence)] as const);
    return new Map(counts.filter(([sequence, count]) => count > 1 && !this.isDone(sequence)));
  }

  /** @deprecated Use `storage.reserved`. */
  get reserved(): number {
    return this.storage.reserved;
  }

  /** @deprecated Use `storage.hasGroup`. */
  get stored(): boolean {
    return this.storage.hasGroup;
  }

  /** @deprecated Use `inFlightCount`. */
  get outstanding(): number {
    return this.inFlightCount;
  }

  /** @deprecated Use `states.waitingCount`. */
  get heldBack(): number {
    return this.states.waitingCount;
  }

  /** @deprecated Use `states.countOf`, which does not count a delivery that is still in flight. */
  countOf(sequence: number): number {
    const { states, members } = this;
    const contains = ({ first, last }: Range) => first <= sequence && sequence <= last;
    const inFlight = members.some((member) => [...member.inFlight.all()].some(contains));
    return Math.max(1, states.countOf(sequence) + (inFlight ? 1 : 0));
  }

  /** @deprecated Use `notifyLost`. */
  tellLost(): void {
    this.notifyLost();
  }

  /** @deprecated Use `requeue`. */
  giveBack(parts: readonly Range[], delay: number, reason: string): void {
    this.requeue(parts, delay, reason);
  }

  /** @deprecated Use `finishDeadLetter`. */
  buried(sequence: number): void {
    this.finishDeadLetter(sequence);
  }

  /** @deprecated Use `skipTo`. */
  moveUp(from: number, to: number, reason: string): void {
    this.skipTo(from, to, reason);
  }

  /** @deprecated Use `changed`. */
  touch(urgent?: boolean): void {
    this.changed(urgent);
  }

  /** @deprecated Use `storage.whenStored`. */
  whenStored(done: () => void): void {
    this.storage.whenStored(done);
  }
}

function isComplete(rules: Partial<GroupRules>): rules is GroupRules {
  const { deal, expireHead, maxReady, maxReadyBytes } = rules;
  return deal !== undefined && expireHead !== undefined && maxReady !== undefined && maxReadyBytes !== undefined;
}

function overlap({ first, last }: Range, from: number, to: number): number {
  return Math.max(0, Math.min(last, to) - Math.max(first, from) + 1);
}

/** Yields the sequence numbers that the group has read and that are above its position. */
function* readSequences({ position, next }: Group): Generator<number> {
  for (let sequence = position + 1; sequence < next; sequence++) yield sequence;
}

function rangesOf(sequences: Iterable<number>): Ranges {
  const ranges = new Ranges();
  for (const sequence of sequences) ranges.add(sequence, sequence);
  return ranges;
}
