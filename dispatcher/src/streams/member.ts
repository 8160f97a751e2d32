import { type Header, OFFSET, payload, readU32, readU53, Type } from '@trunkline/proto';
import type { LaneMember } from '../handlers/handlers.js';
import type { KeptSnapshot } from '../peers/outbox/kept-snapshot.js';
import type { OutboxEntry } from '../peers/outbox/outbox-entry.js';
import type { Missed, Subscriber } from '../peers/outbox/recipient.js';
import type { Peer } from '../peers/peer.js';
import type { Overflow } from '../table/service.js';
import { DeliveryCounter } from './delivery-counter.js';
import type { Lane } from './lane.js';

/** More than any session has to do: a member whose handlers are behind comes last. */
const SLOW_LOAD = 2 ** 50;

/** A session's place in a lane, for one or several of its requests. */
export class StreamMember implements LaneMember, Subscriber {
  /** Index in the lane's list; -1 after it left. */
  index = -1;
  /** Set when the session cancelled the subscription: nothing is sent for it any more. */
  left = false;
  /** Set if the lane has a line of its own: there the sequences do not say how many responses were for the member. */
  tally: DeliveryCounter | undefined = undefined;
  /** Responses that are counted as missed, and of which no GAP has told. */
  untold = 0;
  /** The newest of its entries in the outbox, which links to the older ones. */
  newestEntry: OutboxEntry | undefined = undefined;
  /** The first request, or 0. Most members have no other. */
  private first: number;
  /** Where the first request wants to start, as long as it is not answered. */
  private start: payload.Start | undefined = undefined;
  /** Further requests, each with its start as long as it is not answered. */
  private others: Map<number, payload.Start | undefined> | undefined = undefined;

  constructor(
    readonly peer: Peer,
    readonly lane: Lane,
    readonly overflow: Overflow,
    request: number,
    start: payload.Start | undefined,
  ) {
    this.first = request;
    this.start = start;
    const { filter } = lane.options;
    if (filter !== undefined) peer.addFilter(filter);
    if (lane.counts) this.tally = new DeliveryCounter(lane.stream.sequence + 1);
  }

  /** Adds a request. `start` is given if it is not answered yet. */
  addRequest(request: number, start: payload.Start | undefined): void {
    if (this.first === 0) {
      this.first = request;
      this.start = start;
    } else {
      this.others ??= new Map();
      this.others.set(request, start);
    }
  }

  /** Returns whether the member has another request. */
  removeRequest(request: number): boolean {
    if (this.first === request) {
      this.first = 0;
      this.start = undefined;
    } else if (this.others?.delete(request) && this.others.size === 0) this.others = undefined;
    return this.first !== 0 || this.others !== undefined;
  }

  get requestCount(): number {
    return (this.first === 0 ? 0 : 1) + (this.others?.size ?? 0);
  }

  *requests(): Generator<number> {
    if (this.first !== 0) yield this.first;
    if (this.others !== undefined) yield* this.others.keys();
  }

  /** Requests that are not answered yet. */
  *pending(): Generator<number> {
    if (this.start !== undefined) yield this.first;
    for (const [request, start] of this.others ?? []) if (start !== undefined) yield request;
  }

  isPending(request: number): boolean {
    return (this.first === request ? this.start : this.others?.get(request)) !== undefined;
  }

  /** Answers the requests that waited for the provider. */
  answerPending(): void {
    const { start, lane } = this;
    if (start !== undefined) {
      this.start = undefined;
      lane.stream.answer(this, this.first, start);
    }
    if (this.others === undefined) return;
    for (const [request, wanted] of this.others) {
      if (wanted === undefined) continue;
      this.others.set(request, undefined);
      lane.stream.answer(this, request, wanted);
    }
  }

  get code(): number {
    return this.lane.stream.code;
  }

  get params(): string {
    return this.lane.stream.params;
  }

  get consecutive(): boolean {
    return this.lane.consecutive;
  }

  /** Handles a repeated REQUEST. It is answered again, unless its first answer is still to come. */
  repeat(request: number, code: number, params: string): boolean {
    const { stream } = this.lane;
    if (stream.code !== code || stream.params !== params) return false;
    if (!this.isPending(request)) {
      stream.answer(this, request, { from: payload.StartFrom.LIVE, sequence: 0, epoch: new Uint8Array(0) });
    }
    return true;
  }

  leave(): void {
    const { stream, options } = this.lane;
    if (options.filter !== undefined) this.peer.removeFilter(options.filter);
    stream.leave(this);
  }

  /** Whether any of its requests was answered, so that the session knows the lane's line id. */
  get answered(): boolean {
    if (this.first !== 0 && this.start === undefined) return true;
    for (const start of this.others?.values() ?? []) if (start === undefined) return true;
    return false;
  }

  get load(): number {
    const { session, outbox, slow } = this.peer;
    const own = slow?.get(this);
    if (own !== undefined) return SLOW_LOAD + own.port.held + own.outbox.bytes;
    // a session that is about to end takes nothing, and must not look idle
    return outbox.ending ? Number.POSITIVE_INFINITY : session.outstanding + outbox.bytes;
  }

  send(buffer: Uint8Array, start: number, end: number, count: number): void {
    // a return handler may still know a member that left
    if (this.index < 0) return;
    const { tally } = this;
    if (tally !== undefined) {
      if (tally.joinedAt > 0 && readU53(buffer, start + OFFSET.sequence) <= tally.joinedAt) {
        this.sendNewer(tally, buffer, start, end);
        return;
      }
      tally.count += count;
      if (tally.away) return;
    }
    this.sendDirect(buffer, start, end, count);
  }

  /** Sends the responses that came after the member joined. The snapshot has the others. */
  private sendNewer(tally: DeliveryCounter, buffer: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; ) {
      const next = at + readU32(buffer, at);
      if (readU53(buffer, at + OFFSET.sequence) > tally.joinedAt) {
        tally.count++;
        if (!tally.away) this.sendDirect(buffer, at, next, 1);
      }
      at = next;
    }
  }

  /**
   * The session was lost and its process may come back: what it misses is counted. Returns false where that is not possible,
   * or the sequences say it.
   */
  keepCounting(): boolean {
    const { tally, lane } = this;
    if (tally === undefined || !this.takesPositions || !this.answered) return false;
    // It is called for each of the requests.
    if (tally.away) return true;
    tally.away = true;
    lane.stream.left(this);
    return true;
  }

  /** Goes on in the place of the same process's session before. */
  follow(former: StreamMember): void {
    const { tally, peer } = former;
    for (const request of [...former.requests()]) peer.cancel(request);
    if (tally === undefined) return;
    tally.away = false;
    this.tally = tally;
  }

  /** Sends responses without looking whether they came before the member joined. */
  sendDirect(buffer: Uint8Array, start: number, end: number, count: number): void {
    this.countSent(count, end - start);
    this.peer.outboxOf(this).deliver(this, buffer, start, end, count);
  }

  /** Adds delivered responses to the statistics of the stream and its service. */
  countSent(count: number, bytes: number): void {
    const { stream } = this.lane;
    stream.messagesOut += count;
    const { totals } = stream.service;
    totals.delivered += count;
    totals.deliveredBytes += bytes;
  }

  /** Sends a control message. It keeps its place among the responses and is never dropped. */
  sendControl(message: Uint8Array): void {
    this.peer.outboxOf(this).sendControl(this, message);
  }

  /** Answers one of its requests. The answer waits only for what was sent to the member before. */
  sendAnswer(header: Header, written: payload.Written): void {
    this.peer.outboxOf(this).sendAnswer(this, header, written);
  }

  /** Lets the member read what is kept. What comes meanwhile waits behind it. */
  sendSnapshot(snapshot: KeptSnapshot): void {
    this.peer.outboxOf(this).sendSnapshot(this, snapshot);
  }

  /** A newer response of the same key replaced one that waited, which has no number then: the subscriber never hears of it. */
  conflate(): void {
    if (this.tally !== undefined) this.tally.count--;
    this.lane.stream.service.totals.conflated++;
  }

  /** Whether the session understands POSITION, and GAPs that name a request. */
  get takesPositions(): boolean {
    return this.peer.session.peerFeatures.includes('position');
  }

  /** Returns false where responses for it still wait: they are part of the position. */
  notifyPosition(header: Header): boolean {
    const { session } = this.peer;
    if (!this.takesPositions || !this.answered || session.state !== 'open') return true;
    if (this.newestEntry !== undefined) return false;
    session.send(header);
    return true;
  }

  miss(count: number): void {
    this.lane.stream.service.totals.overflowed += count;
    this.peer.lose(this, count);
    this.lane.stream.core.counters.gaps += count;
    this.untold += count;
  }

  /**
   * Sends a GAP for responses that were counted as missed. `isAll`: nothing waits behind it. The subscriber is told so, as nothing
   * may follow for long, and a session that breaks meanwhile would have it ask for them again.
   */
  sendGap(missed: Missed, isAll: boolean): void {
    this.untold -= missed.count;
    const { line, late } = this.lane;
    const { session } = this.peer;
    session.send({ type: Type.GAP, code: this.code, line }, payload.gap.encode({ ...missed, reason: 'overflow' }));
    if (!isAll || late || !this.takesPositions) return;
    session.send({ type: Type.POSITION, code: this.code, line, sequence: missed.last });
  }
}
