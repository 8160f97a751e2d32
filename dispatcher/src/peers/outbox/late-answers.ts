import type { Session } from '@trunkline/proto/internal';
import { NODE, type Principal } from '../../access/access.js';
import { Throttle } from '../../access/throttle.js';
import type { Core } from '../../core/core.js';
import { MIB } from '../../options/units.js';
import { AnswerOutbox } from './answer-outbox.js';
import type { CreditHold } from './credit-hold.js';
import { DELAY_MARK, LinkDelay } from './link-delay.js';
import type { Outbox } from './outbox.js';
import { OverloadProbe, PROBE } from './overload-probe.js';
import { type PacedPeer, PacedPort } from './paced-port.js';
import type { Subscriber } from './recipient.js';

/** Interval between checks whether a lasting backlog, as of a pool of workers, is still an overload, in ms. */
const REVIEW = 10_000;
/** Time without a backlog after which the answers to a node are no longer paced, in ms. */
const NODE_CALM = 10_000;
/**
 * Delay of the link to a node at which its answers are paced, in ms. Until the delay is noticed, it grows by a multiple
 * of this, and the node's streams wait behind the answers.
 */
const NODE_TOLERANCE = 250;
/** Age of a backlog of answers to a node that is worth a warning, in ms. A short pause of the node also starts the pacing. */
const NODE_WARNING = 1000;
const WARNING_PAUSE = 60_000;
/** Other responses are not paced and can fill the link, so answers may always take this fraction of their bytes. */
const MIN_SHARE = 1 / 2;
const MAX_BALANCE = MIB;
const SWEEP_FROM = 64;

interface CallingPeer extends PacedPeer {
  readonly session: Session;
  readonly core: Core;
  readonly principal: Principal;
  readonly paced: PacedPort | undefined;
  readonly waiting: boolean;
  readonly waitingBytes: number;
  readonly requests: { get(request: number): Subscriber | undefined };
  readonly calls: ReadonlyMap<number, number> | undefined;
  outboxOf(member: Subscriber): Outbox;
}

const takesMarks = ({ session }: CallingPeer): boolean =>
  session.link.http === undefined && (session.peerHas('echo') || session.peerHas('marks'));

/**
 * Keeps a slow link from carrying only answers whose callers have left. During a sustained overload, answers are paced,
 * so that their backlog forms in an outbox, where they can be dropped and reordered (PROTOCOL.md §36).
 */
export class LateAnswers {
  /** Exists only during an overload. */
  outbox: AnswerOutbox | undefined = undefined;
  /** Paces the answers of a session that is not paced as a whole. */
  private port: PacedPort | undefined = undefined;
  /** The calls that have ended here with messages still buffered, by request ID. */
  private readonly buffered = new Map<number, { readonly member: Subscriber; readonly since: number }>();
  private sweepAt = SWEEP_FROM;
  private readonly probe: OverloadProbe;
  /** Exists if the peer is a node, whose answers are paced as soon as its link is full. */
  private readonly delay: LinkDelay | undefined = undefined;
  private lastBacklogAt = 0;
  /** The request that was last counted, because a timeout arrives as both DETACH and CANCEL. */
  private lastLate = 0;
  private reviewAt = 0;
  /** Whether the newest answers have gone first since the last review. The outbox tries their order now and then. */
  private wasReordered = false;
  /** Bytes that answers may take without pacing, and the total from which that was last computed. */
  private balance = 0;
  private earned: number | undefined = undefined;
  private readonly warnings: Throttle;

  constructor(
    private readonly peer: CallingPeer,
    private readonly currentHold: () => CreditHold | undefined,
  ) {
    this.probe = new OverloadProbe(peer.session, peer.core);
    if (peer.principal === NODE) {
      this.delay = new LinkDelay(peer.session, peer.core, DELAY_MARK, NODE_TOLERANCE);
      // The port measures the round trip while the link is still empty.
      this.port = new PacedPort(peer.session, peer.core, peer);
    }
    this.warnings = new Throttle(peer.core.context.clock, WARNING_PAUSE);
  }

  /** Called for a call with a new subscription, before anything is sent to it. */
  begin(member: Subscriber, request: number): void {
    if (this.outbox?.waiting !== true) this.review();
    if (this.outbox === undefined && this.delay?.check()) this.start();
    this.probe.countCall();
    this.outbox?.add(member, request, this.peer.core.roughNow());
  }

  /** Called when a call has ended. */
  answered(request: number): void {
    this.probe.countAnswer(request, this.peer.waitingBytes);
  }

  /** Remembers a call that has ended with buffered messages, so that a CANCEL can still discard them. */
  ended(member: Subscriber, request: number): void {
    const { buffered } = this;
    this.outbox?.complete(member);
    if (buffered.set(request, { member, since: this.startOf(request) }).size < this.sweepAt) return;
    for (const [id, call] of buffered) if (call.member.newestEntry === undefined) buffered.delete(id);
    this.sweepAt = Math.max(SWEEP_FROM, 2 * buffered.size);
  }

  /** Forgets the oldest calls whose messages have been sent. Each keeps its stream and a network buffer in memory. */
  releaseSent(): void {
    for (const [request, { member }] of this.buffered) {
      if (member.newestEntry !== undefined) return;
      this.buffered.delete(request);
    }
  }

  /** The start of another dispatcher's call is not recorded, so it defaults to the current time. */
  private startOf(request: number): number {
    return Math.min(this.peer.calls!.get(request)!, this.peer.core.roughNow());
  }

  /** Handles CANCEL for a request that has ended. Returns its subscription if that still has buffered messages. */
  cancel(request: number): Subscriber | undefined {
    const member = this.buffered.get(request)?.member;
    this.buffered.delete(request);
    const isBuffered = member?.newestEntry !== undefined;
    if (isBuffered || this.outbox?.isInTransit(request)) this.note(request);
    return isBuffered ? member : undefined;
  }

  /** Records that a caller has left although its call had ended here. */
  note(request: number): void {
    const { probe, outbox } = this;
    if (!takesMarks(this.peer) || request === this.lastLate) return;
    this.lastLate = request;
    probe.countLate(request);
    if (outbox !== undefined) {
      outbox.missed(request);
      return;
    }
    probe.extend();
    if (probe.isOverloaded) this.start();
  }

  /** Handles MARKED, after the session's own port has. */
  confirm(position: number): void {
    if (position === PROBE) this.probe.answered();
    else if (position === DELAY_MARK) this.delay?.answered();
    else {
      this.port?.confirm(position);
      this.outbox?.confirm(position);
    }
    this.review();
  }

  private start(): void {
    const { peer } = this;
    const { session, core } = peer;
    if (peer.paced === undefined) this.port ??= new PacedPort(session, core, peer);
    const outbox = new AnswerOutbox(peer.paced ?? this.port!, core, this.currentHold);
    this.outbox = outbox;
    this.reviewAt = core.roughNow() + REVIEW;
    this.lastBacklogAt = core.roughNow();
    this.balance = 0;
    this.earned = undefined;
    for (const [request, { member, since }] of this.buffered) {
      this.adopt(member, request, since);
      outbox.complete(member);
    }
    for (const request of peer.calls?.keys() ?? []) {
      const member = peer.requests.get(request);
      if (member !== undefined) this.adopt(member, request, this.startOf(request));
    }
    peer.drain();
    if (this.delay === undefined) this.warn();
  }

  private warn(): void {
    const { session, core } = this.peer;
    if (!this.warnings.allows()) return;
    core.log.warn(
      { client: session.peer.name, address: session.link.label },
      'answers overload the link to a client, so the newest go first; make fewer calls or smaller answers, or add bandwidth',
    );
  }

  private adopt(member: Subscriber, request: number, since: number): void {
    const from = this.peer.outboxOf(member);
    if (from === this.outbox || from.ending) return;
    this.outbox!.add(member, request, since);
    // A throttled subscriber keeps its own outbox.
    if (this.peer.outboxOf(member) !== from) from.moveTo(member, this.outbox!);
  }

  /** Ends an overload, or the suspicion of one, once its backlog is gone or no longer makes most answers late. */
  private review(): void {
    const { peer, probe, outbox } = this;
    this.wasReordered ||= outbox?.isOverloaded === true;
    if (outbox?.waiting) this.lastBacklogAt = peer.core.roughNow();
    if (probe.isWaiting) return;
    if (outbox === undefined) {
      if (!peer.waiting) probe.reset();
    } else if (this.delay !== undefined) {
      const now = peer.core.roughNow();
      if (outbox.bytes > 0 && now - outbox.waitingSince > NODE_WARNING) this.warn();
      if (now - this.lastBacklogAt >= NODE_CALM) this.stop(outbox);
    } else if (!outbox.waiting) this.stop(outbox);
    else if (peer.core.roughNow() >= this.reviewAt) {
      this.reviewAt = peer.core.roughNow() + REVIEW;
      // With the newest first, even a lasting overload can leave most answers in time.
      if (this.wasReordered ? probe.isAnyLate : probe.areMostLate) probe.recount();
      else this.stop(outbox);
      this.wasReordered = false;
    }
  }

  /** Moves the remaining answers back, so that later messages do not overtake them. */
  private stop(outbox: AnswerOutbox): void {
    if (outbox.ending) return;
    this.outbox = undefined;
    this.probe.reset();
    for (const member of outbox.members()) outbox.moveTo(member, this.peer.outboxOf(member as Subscriber));
    outbox.close();
  }

  drain(): void {
    const { port, outbox } = this;
    if (outbox === undefined) return;
    if (port !== undefined) {
      const earned = (this.peer.session.bytesOut - port.sent) * MIN_SHARE - port.sent;
      this.balance = Math.max(-MAX_BALANCE, Math.min(MAX_BALANCE, this.balance + earned - (this.earned ?? earned)));
      this.earned = earned;
      if (this.balance > 0) port.grant(Math.ceil(this.balance));
    }
    outbox.drain();
  }

  close(): void {
    this.buffered.clear();
    this.outbox?.close();
    this.port?.stop();
  }
}
