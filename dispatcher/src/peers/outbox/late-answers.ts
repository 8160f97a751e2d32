import type { Session } from '@trunkline/proto';
import { Throttle } from '../../access/throttle.js';
import type { Core } from '../../core/core.js';
import { MIB } from '../../options/units.js';
import { AnswerOutbox } from './answer-outbox.js';
import type { CreditHold } from './credit-hold.js';
import { type PacedPeer, PacedPort } from './paced-port.js';
import type { Subscriber } from './recipient.js';

/** New calls are paced after this many late answers, until none has been late for `CALM` ms. */
const LATE_ANSWERS = 3;
const CALM = 60_000;
/** Other responses are not paced and can fill the link, so answers may always take this fraction of their bytes. */
const MIN_SHARE = 1 / 2;
const MAX_BALANCE = MIB;
const SWEEP_FROM = 64;

interface CallingPeer extends PacedPeer {
  readonly session: Session;
  readonly core: Core;
  readonly paced: PacedPort | undefined;
}

/**
 * Keeps a slow link from carrying only answers whose callers have left. Once answers are late, those of new calls are
 * paced, so that their backlog forms in an outbox, where they can be dropped and reordered (PROTOCOL.md §36).
 */
export class LateAnswers {
  outbox: AnswerOutbox | undefined = undefined;
  /** Paces the answers of a session that is not paced as a whole. */
  port: PacedPort | undefined = undefined;
  /** The calls that have ended here with messages still buffered, by request ID. */
  private readonly buffered = new Map<number, Subscriber>();
  private sweepAt = SWEEP_FROM;
  private count = 0;
  private lastAt = Number.NEGATIVE_INFINITY;
  /** Bytes that answers may take without pacing, and the total from which that was last computed. */
  private balance = 0;
  private earned: number | undefined = undefined;
  private readonly warnings: Throttle;

  constructor(
    private readonly peer: CallingPeer,
    private readonly currentHold: () => CreditHold | undefined,
  ) {
    this.warnings = new Throttle(peer.core.context.clock, CALM);
  }

  /** Called for a call with a new subscription, before anything is sent to it. */
  begin(member: Subscriber, request: number): void {
    const { peer } = this;
    const { session, core } = peer;
    if (this.count < LATE_ANSWERS || core.roughNow() - this.lastAt >= CALM) return;
    if (session.link.http !== undefined || !(session.peerHas('marks') || session.peerHas('echo'))) return;
    if (peer.paced === undefined) this.port ??= new PacedPort(session, core, peer);
    this.outbox ??= new AnswerOutbox(peer.paced ?? this.port!, core, this.currentHold);
    this.outbox.add(member, request);
  }

  /** Remembers a call that has ended with buffered messages, so that a CANCEL can still discard them. */
  ended(member: Subscriber, request: number): void {
    const { buffered } = this;
    if (buffered.set(request, member).size < this.sweepAt) return;
    for (const [id, { newestEntry }] of buffered) if (newestEntry === undefined) buffered.delete(id);
    this.sweepAt = Math.max(SWEEP_FROM, 2 * buffered.size);
  }

  /** Handles CANCEL for a request that has ended. Returns its subscription if that still has buffered messages. */
  cancel(request: number): Subscriber | undefined {
    const member = this.buffered.get(request);
    this.buffered.delete(request);
    const isBuffered = member?.newestEntry !== undefined;
    if (this.outbox?.missed(request) || isBuffered) this.note();
    return isBuffered ? member : undefined;
  }

  /** Records that a caller has left although its call had ended here. */
  note(): void {
    const { session, core } = this.peer;
    const now = core.roughNow();
    this.count = now - this.lastAt < CALM ? this.count + 1 : 1;
    this.lastAt = now;
    if (this.outbox?.isOverloaded !== true || !this.warnings.allows()) return;
    core.log.warn(
      { client: session.peer.name, address: session.link.label },
      'answers overload the link to a client, so the newest go first; make fewer calls or smaller answers, or add bandwidth',
    );
  }

  drain(): void {
    const { port } = this;
    if (port !== undefined) {
      const earned = (this.peer.session.bytesOut - port.sent) * MIN_SHARE - port.sent;
      this.balance = Math.max(-MAX_BALANCE, Math.min(MAX_BALANCE, this.balance + earned - (this.earned ?? earned)));
      this.earned = earned;
      if (this.balance > 0) port.grant(Math.ceil(this.balance));
    }
    this.outbox?.drain();
  }

  close(): void {
    this.buffered.clear();
    this.outbox?.close();
    this.port?.stop();
  }
}
