import { OFFSET, payload, readU32, readU53, Type } from '@trunkline/proto/internal';
import { ReaderFlow } from '../peers/outbox/reader-flow.js';
import type { Peer, QueueReader } from '../peers/peer.js';
import type { Contender, FairShare } from '../queues/groups/fair-share.js';
import type { DeliveryTerms, Member, MemberPort } from '../queues/groups/member.js';
import { type Range, Ranges } from '../queues/ranges.js';
import type { GapCursor } from '../queues/recorded-gaps.js';
import { deliveryCopy, storedAt } from '../queues/storage/stored-message.js';

/** Maximum number of ranges in one RECALL message. */
const MAX_RECALLED = 512;
const RECORDED_GAP = payload.gap.encode({ reason: 'recording' });

/**
 * Returns the number of queue messages that a session can accept now: unlimited or 0. Buffered responses of live
 * services are sent first. Queue deliveries use at most half of the session's flow-control credit, because a message
 * handler may need a response from a service before it can acknowledge.
 */
export function sessionCapacity({ peer: { session, outbox, core } }: Consumer): number {
  if (session.state !== 'open' || outbox.congested || core.isDraining) return 0;
  if (session.isHalfFree) return Number.POSITIVE_INFINITY;
  session.awaitHalf();
  return 0;
}

/** Sends a queue's messages to one consumer over its client session. */
export class Consumer implements MemberPort, QueueReader, Contender {
  groupName: string | undefined = undefined;
  readonly line: number;
  /** The consumer's state within its consumer group. Assigned immediately after construction. */
  member!: Member;
  /** True once ACCEPTED has been sent. Deliveries start only after ACCEPTED. */
  accepted = false;
  /**
   * Messages that were lost before the consumer was accepted. The loss is reported afterwards, when the client can
   * match the report to its consumer.
   */
  private early: Partial<payload.Gap> & { count: number } = { count: 0 };
  /** Storage time of the last delivery, on the queue's clock. */
  private lastTime = -1;
  /** Scheduled messages that the client must learn of before a later message moves its position past them. */
  private passed: Ranges | undefined = undefined;
  /** Undefined until the consumer is accepted. */
  private gaps: GapCursor | undefined = undefined;
  readonly flow = new ReaderFlow();

  constructor(
    readonly peer: Peer,
    readonly code: number,
    readonly request: number,
    /**
     * ID of the queue's sequence numbering, which the consumer presents when it resumes. For a consumer without a
     * group, a random consumer ID is appended.
     */
    readonly epoch: Uint8Array,
    /** Shares the session's flow-control credit fairly among its consumers. */
    private readonly credit: FairShare<Consumer>,
  ) {
    this.line = peer.core.lines.allocate(this);
  }

  get source(): object {
    return this.member.group;
  }

  get room(): number {
    return this.accepted && this.flow.hasAllowance ? this.credit.roomFor(this) : 0;
  }

  get maxMessage(): number {
    return this.peer.session.peerMaxMessage;
  }

  get inFlightCount(): number {
    return this.member.inFlight.size;
  }

  get isShuttingDown(): boolean {
    const { isInterrupted, core } = this.peer;
    return isInterrupted || core.isDraining;
  }

  deliver(bytes: Uint8Array, start: number, end: number, terms: DeliveryTerms): void {
    if (this.member.group.queue.gaps === undefined) {
      this.send(bytes, start, end, terms);
      return;
    }
    // Divide the messages at each gap.
    for (let from = start; from < end;) {
      const first = readU53(bytes, from + OFFSET.sequence);
      this.passGaps(first);
      const max = this.gaps!.next - first + 1;
      let [to, count] = [from, 0];
      for (; to < end && count < max; count++) to += readU32(bytes, to);
      this.send(bytes, from, to, { ...terms, count });
      from = to;
    }
  }

  /** A lasting loss would flood the session, so it is reported again only before the next message. */
  reached(sequence: number): void {
    if (this.gaps?.isRepetition === false) this.passGaps(sequence);
  }

  private passGaps(sequence: number): void {
    const { code, line } = this;
    if (this.gaps!.pass(sequence)) this.peer.session.send({ type: Type.GAP, code, line }, RECORDED_GAP);
  }

  private send(bytes: Uint8Array, start: number, end: number, { count, delivery, redelivered }: DeliveryTerms): void {
    const { code, line } = this;
    const { readNative } = this.member.group.queue.host;
    const fields = { code, line, count: delivery, redelivered };
    const copy = deliveryCopy(bytes, start, end, fields, readNative, this.peer.core);
    this.flow.spend(copy.length);
    if (this.passed !== undefined) this.announceScheduled();
    // The messages of one delivery belong to one chunk, so they were stored at the same time.
    this.announceTime(storedAt(bytes, start));
    this.credit.delivered(count);
    this.peer.session.sendData(copy, 0, copy.length, count);
  }

  /** Tells the client the publish time of the following deliveries, if the time has changed. */
  private announceTime(time: number): void {
    if (time === this.lastTime) return;
    this.lastTime = time;
    const { code, line, peer, member } = this;
    if (!peer.session.peerHas('timestamp')) return;
    peer.session.send({ type: Type.TIMESTAMP, code, line, sequence: member.group.queue.host.dateOf(time) });
  }

  scheduled(sequence: number): void {
    if (!this.peer.session.peerHas('recall')) return;
    this.passed ??= new Ranges();
    this.passed.add(sequence, sequence);
  }

  private announceScheduled(): void {
    const { code, line, passed = [] } = this;
    this.passed = undefined;
    for (const range of passed)
      this.peer.session.send({ type: Type.GAP, code, line }, payload.gap.encode({ ...range, reason: 'scheduled' }));
  }

  /** Starts deliveries once the consumer has been accepted. First reports any messages that were lost before that. */
  begin(): void {
    this.accepted = true;
    this.gaps = this.member.group.losses.newGapCursor();
    const { count, first = 0, last = 0, reason = '' } = this.early;
    if (count > 0) this.lost(count, first, last, reason);
    this.member.start();
  }

  recall(ranges: readonly Range[], awaitsEnd = false): void {
    const { session } = this.peer;
    if (!this.accepted || ranges.length === 0 || !session.peerHas('recall')) return;
    const { code, line } = this;
    for (let at = 0; at < ranges.length; at += MAX_RECALLED) {
      const pairs = ranges.slice(at, at + MAX_RECALLED).flatMap(({ first, last }) => [first, last]);
      session.send({ type: Type.RECALL, code, line }, payload.recall.encode({ ranges: pairs, awaitsEnd }));
    }
  }

  askToHandBack(): void {
    const { code, line } = this;
    const { session } = this.peer;
    if (!session.peerHas('handback')) return;
    session.send({ type: Type.RECALL, code, line }, payload.recall.encode({ handBack: true }));
  }

  lost(count: number, first: number, last: number, reason: string): void {
    // Clients without the `recall` feature do not understand a GAP with a count of 0.
    if (count === 0 && !this.peer.session.peerHas('recall')) return;
    if (!this.accepted) {
      const { early } = this;
      this.early = { count: early.count + count, first: early.first ?? first, last, reason };
      return;
    }
    const { code, line } = this;
    this.passed?.remove(first, last);
    this.peer.core.counters.gaps += count;
    this.peer.core.lostAt = this.peer.core.roughNow();
    this.peer.session.send({ type: Type.GAP, code, line }, payload.gap.encode({ count, first, last, reason }));
  }

  ended(reason: string): void {
    const { code, line } = this;
    this.peer.session.send(
      { type: Type.END, code, line },
      payload.end.encode({ code: 'SERVICE_REMOVED', message: reason }),
    );
    this.forget();
  }

  wake(): void {
    this.member.wake();
  }

  private forget(): void {
    this.peer.consumers.delete(this.request);
    this.credit.remove(this);
    this.peer.core.lines.release(this.line);
  }

  /** Removes the consumer after CANCEL or session close. Its in-flight messages are redelivered to other consumers. */
  leave(lost: boolean): void {
    this.forget();
    this.member.leave(lost);
  }
}
