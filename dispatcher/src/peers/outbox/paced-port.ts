import {
  BEHIND,
  CAUGHT_UP,
  type Flushable,
  type Session,
  Timer,
  type TimerOwner,
  Type,
} from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { MIB } from '../../options/units.js';
import { SessionPort } from './outbox-port.js';

/** The time that responses may spend in the buffers of the link, in ms. */
const TARGET = 1000;
/** The longest round trip that is allowed for in addition, in ms. */
const MAX_ROUND_TRIP = 2000;
/** Minimum interval between two measurements of the round trip, for which the link has to run empty, in ms. */
const MEASURE_PAUSE = 5000;
/** Number of bytes that may be in transit on a link of unknown speed, and on the slowest link. */
const FIRST_WINDOW = 64 * 1024;
const MIN_WINDOW = 16 * 1024;
/** A MARK follows at least this many bytes, so that a stream of small updates rarely needs one. */
const MARK_BYTES = 4 * 1024;
/** A burst has a MARK after this many bytes, so that the client notices when the burst takes long. */
const BURST_BYTES = 16 * 1024;
/** Maximum number of these marks per `TARGET`. Without a limit, they would cost a fast link a quarter of its throughput. */
const BURST_MARKS = 32;
/** Minimum interval between other marks while one is unanswered, in ms. */
const MARK_PAUSE = 50;
const MAX_MARKS = 256;
const MAX_SPARE = 64 * MIB;

interface Mark {
  /** Number of bytes sent before the mark, which also identifies it. */
  readonly position: number;
  readonly sentAt: number;
  /** The values of `confirmed` and `confirmedAt` when the mark was sent. */
  readonly confirmed: number;
  readonly confirmedAt: number;
  /** Whether the link was empty, so that the mark measures the round trip alone. */
  readonly isAlone: boolean;
}

export interface PacedPeer {
  /** Sends buffered messages. */
  drain(): void;
  /** Called once a second while a mark has been unanswered for more than 5 seconds. */
  stalled(): void;
}

/**
 * Passes responses to a link only about as fast as the client receives them (PROTOCOL.md §36). A backlog then forms in
 * the outbox, where newer values replace older ones and its age is known, and not in the buffers of the network.
 */
export class PacedPort extends SessionPort implements Flushable, TimerOwner {
  /** Number of bytes of responses that have been passed to the link. */
  sent = 0;
  private marked = 0;
  private confirmed = 0;
  /** Time since which the unconfirmed bytes have been sent. */
  private confirmedAt = 0;
  /** The most that the link has carried within the horizon, and when. */
  private capacity = FIRST_WINDOW;
  private capacityAt = 0;
  /** The position up to which responses are sent without confirmation, as while an upload holds up the answers. */
  private granted = 0;
  /** The unanswered marks, oldest first. Undefined if there is none. */
  private marks: Mark[] | undefined = undefined;
  /** Runs while a mark is unanswered. */
  private timer: Timer | undefined = undefined;
  private isDue = false;
  private burstMarks = 0;
  /** The shortest time in which a mark has been answered since `measuredAt`, in ms. */
  private roundTrip = 0;
  private measuredAt = 0;
  /** Whether the link is to run empty, so that the round trip can be measured again. */
  private isEmptying = false;

  constructor(
    protected override readonly session: Session,
    private readonly core: Core,
    private readonly peer: PacedPeer,
    /** Added to the `sequence` of each MARK, which sets it apart from those of the session's other ports. */
    private readonly firstMark = 0,
  ) {
    super(session);
    if (session.link.http !== undefined) return;
    session.sendsTime = true;
    this.roundTrip = MAX_ROUND_TRIP;
    this.mark(true);
  }

  /** The time for which bytes may be unconfirmed, in ms. */
  private get horizon(): number {
    return TARGET + this.roundTrip;
  }

  /** A link can become slow while it is hardly used, so a large capacity is trusted only briefly. */
  private get window(): number {
    const isTrusted = this.capacity <= FIRST_WINDOW || this.core.roughNow() - this.capacityAt < 2 * this.horizon;
    return isTrusted ? this.capacity : FIRST_WINDOW;
  }

  /** The time for which the oldest mark has been unanswered, in ms. */
  private get waited(): number {
    return this.marks === undefined ? 0 : this.core.roughNow() - this.marks[0]!.sentAt;
  }

  /** Whether sending has stopped because a mark is still unanswered. */
  get isOverdue(): boolean {
    return this.waited > this.horizon;
  }

  get credit(): number {
    // The window reflects the past, so it does not protect a link that has just become slow.
    const room = this.isEmptying || this.isOverdue ? 0 : this.room;
    return Math.min(Math.max(room, this.granted - this.sent), this.session.credit);
  }

  private get room(): number {
    return this.window - (this.sent - this.confirmed);
  }

  /** The credit that pacing leaves unused. */
  get spare(): number {
    return Math.max(0, Math.min(MAX_SPARE, this.session.credit));
  }

  /** Lets this many bytes pass without confirmation, for up to a second. */
  grant(bytes: number): void {
    this.granted = Math.max(this.granted, this.sent + bytes);
  }

  override reserveData(length: number): number {
    this.markBurst();
    return super.reserveData(length);
  }

  override sendData(buffer: Uint8Array, start: number, end: number, count: number, size?: number): void {
    super.sendData(buffer, start, end, count, size);
    this.markBurst();
  }

  private markBurst(): void {
    if (this.sent - this.marked < BURST_BYTES || this.burstMarks >= BURST_MARKS) return;
    this.burstMarks++;
    this.mark(false);
  }

  protected spend(bytes: number): void {
    if (this.sent === this.confirmed) this.confirmedAt = this.core.roughNow();
    this.sent += bytes;
    this.scheduleMark();
  }

  private get needsMark(): boolean {
    return this.sent - this.marked >= MARK_BYTES;
  }

  private scheduleMark(): void {
    if (this.isDue || !this.needsMark) return;
    this.isDue = true;
    this.core.context.flusher.add(this);
  }

  flush(): void {
    this.isDue = false;
    const last = this.marks?.at(-1);
    const isTooSoon = last !== undefined && this.room > 0 && this.core.roughNow() - last.sentAt < MARK_PAUSE;
    if (this.needsMark && !isTooSoon) this.mark(false);
  }

  private mark(isAlone: boolean): void {
    const { sent: position, confirmed, confirmedAt, marks = [] } = this;
    if (marks.length >= MAX_MARKS || this.session.state === 'closed') return;
    const sentAt = this.core.roughNow();
    marks.push({ position, sentAt, confirmed, confirmedAt, isAlone });
    this.marks = marks;
    this.marked = position;
    this.session.send({ type: Type.MARK, sequence: this.firstMark + position, generation: sentAt % 2 ** 32 });
    if (this.timer !== undefined || position === 0) return;
    this.timer = new Timer(this);
    this.core.context.timers.start(this.timer, TARGET);
  }

  /** Handles the client's answer to a mark. */
  confirm(position: number): void {
    const mark = this.marks?.[0];
    if (mark?.position !== position) return;
    this.marks!.shift();
    if (this.marks!.length === 0) this.marks = undefined;
    const now = this.core.roughNow();
    const took = now - mark.sentAt;
    this.roundTrip = Math.min(mark.isAlone ? MAX_ROUND_TRIP : this.roundTrip, took);
    if (mark.isAlone) this.measuredAt = now;
    else this.estimate(mark, now);
    this.confirmed = position;
    this.confirmedAt = now;
    // A client that has found a mark late needs a timely one to become live again.
    if (this.marks === undefined && (this.isEmptying || took > CAUGHT_UP)) {
      this.isEmptying &&= this.needsMark;
      this.mark(!this.needsMark);
    } else this.scheduleMark();
  }

  /** Estimates what the link carries within the horizon. */
  private estimate(mark: Mark, now: number): void {
    const { horizon } = this;
    const carried = ((mark.position - mark.confirmed) * horizon) / Math.max(1, now - mark.confirmedAt);
    const isSlow = now - mark.sentAt >= horizon;
    // A slow answer means a backlog in the link, or a longer round trip.
    this.isEmptying ||= isSlow && now - this.measuredAt > MEASURE_PAUSE;
    // A quick answer shows only that the link is at least this fast.
    if (!isSlow && carried < this.window) return;
    this.capacity = Math.max(carried, MIN_WINDOW);
    this.capacityAt = now;
  }

  onTimer(timer: Timer): void {
    this.granted = 0;
    this.burstMarks = 0;
    if (this.marks === undefined) {
      this.timer = undefined;
      return;
    }
    this.core.context.timers.start(timer, TARGET);
    if (this.isUploading) {
      this.granted = this.sent + Math.min(this.capacity, FIRST_WINDOW);
      this.peer.drain();
    } else if (this.waited > BEHIND) this.peer.stalled();
  }

  /** Whether a large batch from the client has been arriving for a while, behind which its answers wait. */
  private get isUploading(): boolean {
    const { lastReceived, link } = this.session;
    // The link of an event stream is in memory. It is never silent, and carries no uploads.
    if (link.http !== undefined) return false;
    const silence = link.partSilence?.() ?? Number.POSITIVE_INFINITY;
    return silence < TARGET && this.core.now() - lastReceived - silence > TARGET / 2;
  }

  stop(): void {
    if (this.timer !== undefined) this.core.context.timers.stop(this.timer);
  }
}
