import { type ErrorCode, knownCode, TrunklineError } from '../errors.js';
import { reportFault } from '../fault.js';
import type { Link } from '../ports.js';
import { MAX_DELAY, Timer, type TimerOwner } from '../timers.js';
import { type HeaderFault, hasGoodHeaders, headerFault, OFFSET, readU32, Type, VERSION } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { sameBytes, singleMessage } from '../wire/single-message.js';
import { Grants } from './grants.js';
import { FEATURES, type Feature, helloBatch, type ShownCredentials, welcomeBatch } from './greeting.js';
import { Incoming } from './incoming.js';
import { Liveness } from './liveness.js';
import { SendingEnd } from './sending-end.js';
import type { FaultCounters, Identity, SessionContext, SessionEvents, SessionState } from './session-types.js';

/** The moves a session has; PROTOCOL.md §5. An acceptor begins `open`. */
const moves: Record<SessionState, readonly SessionState[]> = {
  connecting: ['open', 'closed'],
  open: ['leaving', 'closed'],
  leaving: ['closed'],
  closed: [],
};

const NO_FEATURES: readonly Feature[] = [];
const NO_NONCE = new Uint8Array(0);
const NO_CREDENTIALS: ShownCredentials = {};
/** How many heartbeats a peer gets in the time of one that must not miss this end for a moment. */
const CLOSE_BEATS = 3;
/** Longest name of a peer that is kept, characters. */
const MAX_NAME = 256;

/**
 * One peer between HELLO and BYE or loss. Both ends are the same code: the initiator says HELLO, the acceptor is made
 * from one. Knows credit, liveness and batching; what the messages mean is its owner's business.
 */
export class Session extends SendingEnd implements TimerOwner {
  /** The peer; empty until the session is open. */
  peer: Identity = { instance: new Uint8Array(0), name: '' };
  /** What the peer understands, of what this end knows: names of others are not kept. */
  peerFeatures: readonly Feature[] = NO_FEATURES;
  /** When a batch was last received. */
  lastReceived: number;
  /** The peer is silent for longer than it announced, and its connection stands: it gets no data meanwhile. */
  busy = false;
  /** Why this end left, while the session is `leaving`. */
  private farewell: TrunklineError | undefined = undefined;
  /** All that the peer sent before it heard of the BYE has come, though it may not be handled yet. */
  private complete = false;
  /** For the owner: what hangs on this session. */
  owner: unknown = undefined;
  /** For the owner of an accepting end: what it let the peer in with. */
  admission: object | undefined = undefined;
  readonly faults: FaultCounters = {};
  bytesIn = 0;

  private readonly incoming: Incoming;
  private helloWait: number;
  private beatAfter: number;
  private readonly heartbeatTimer = new Timer(this);
  readonly liveness: Liveness;
  private readonly helloTimer = new Timer(this);
  private readonly grants: Grants;

  constructor(
    link: Link,
    context: SessionContext,
    private readonly events: SessionEvents,
    readonly nonce: Uint8Array,
    private readonly credentials: ShownCredentials = NO_CREDENTIALS,
    /** Nonce of the session that the initiator lost last; empty: there was none. */
    readonly previous: Uint8Array = NO_NONCE,
  ) {
    super(link, context);
    this.incoming = new Incoming(this, context, events);
    this.liveness = new Liveness(this, context);
    this.grants = new Grants(context, (limit) => this.send({ type: Type.CREDIT }, payload.credit.encode({ limit })));
    this.helloWait = context.limits.helloAfter;
    this.beatAfter = context.limits.heartbeat;
    this.lastReceived = context.clock.now();
  }

  /** Begins as the initiator: says HELLO until it is welcomed. The link should be up; call `hello` when it comes up. */
  static initiate(link: Link, context: SessionContext, events: SessionEvents, token = ''): Session {
    const session = new Session(link, context, events, context.random.bytes(8), { token });
    session.hello();
    return session;
  }

  /** Begins as the acceptor of a HELLO that its owner has checked. */
  static accept(
    link: Link,
    context: SessionContext,
    events: SessionEvents,
    hello: payload.Hello,
    admission?: object,
  ): Session {
    const session = new Session(link, context, events, hello.nonce.slice(), NO_CREDENTIALS, hello.previous.slice());
    session.admission = admission;
    session.sendWelcome();
    session.open(hello);
    return session;
  }

  /** Says HELLO now and again after a growing wait with jitter. */
  hello(): void {
    if (this.state !== 'connecting') return;
    const { limits, random, timers } = this.context;
    this.link.send(helloBatch(this.context, this, this.credentials));
    timers.start(this.helloTimer, Math.min(MAX_DELAY, this.helloWait * (0.75 + random.next() / 2)));
    this.helloWait = Math.min(limits.helloCap, this.helloWait * 2);
  }

  /** A repeated HELLO of this very session: the WELCOME was lost or is under way. */
  sendWelcome(): void {
    this.link.send(welcomeBatch(this.context, this.nonce));
  }

  /**
   * Takes one batch from the link: all of it, or nothing and a count of the fault. What is expensive to handle is handled in
   * parts, the later ones in later turns; that the peer was heard is noted now.
   */
  receive(batch: Uint8Array): void {
    if (this.state === 'closed') return;
    if (!hasGoodHeaders(batch, this.context.limits.maxMessage)) {
      this.receiveFaulty(batch);
      return;
    }
    if (batch.length === 0) return;
    this.lastReceived = this.context.clock.now();
    if (this.busy && !this.endBusy()) return;
    const first = batch[OFFSET.type]!;
    if (this.state === 'connecting') {
      try {
        this.receiveConnecting(batch, first);
      } catch (error) {
        this.failed(error);
      }
    } else if (first !== Type.WELCOME && first !== Type.HELLO) {
      this.bytesIn += batch.length;
      this.incoming.take(batch, this.lastReceived);
    }
  }

  /** @deprecated The name of `lastReceived` in 0.1.0. */
  get lastHeard(): number {
    return this.lastReceived;
  }

  /** Returns whether the session goes on. */
  private endBusy(): boolean {
    this.busy = false;
    this.liveness.received();
    this.credit += this.withheld;
    this.withheld = 0;
    try {
      this.events.onBusy?.(this);
      if (this.credit > 0) {
        this.exhausted = false;
        this.events.onCredit(this);
      }
    } catch (error) {
      this.failed(error);
    }
    return this.state !== 'closed';
  }

  /** Drops a batch, and counts what is wrong with the first bad header. */
  private receiveFaulty(batch: Uint8Array): void {
    const { maxMessage } = this.context.limits;
    for (let at = 0; at < batch.length; at += readU32(batch, at)) {
      const fault = headerFault(batch, at, batch.length, maxMessage);
      if (fault === undefined) continue;
      this.countFault(fault);
      if (this.state === 'open') this.incoming.skip();
      else if (fault === 'version' && at === 0) this.receiveOtherVersion(batch);
      return;
    }
  }

  /** Messages handled so far. */
  get messagesIn(): number {
    return this.incoming.messages;
  }

  /** Some of what the peer sent waits for a later turn: it may have answered what seems unanswered. */
  get behind(): boolean {
    return this.incoming.behind;
  }

  /**
   * Nothing more will come: the peer began anew, or its link is down. Returns whether the session goes on until all is handled
   * that came before a BYE, the peer's or that of `leave`. Otherwise something may be missing, or nothing waits.
   */
  finishes(): boolean {
    if (this.state === 'leaving') this.complete = true;
    return this.incoming.saidBye || (this.complete && this.behind);
  }

  /** After `leave`: everything that the peer had sent is handled. */
  get hasLeft(): boolean {
    return this.state === 'closed' || (this.complete && !this.behind);
  }

  /** @internal A fault in what a batch caused: it ends this session and nothing else. */
  failed(error: unknown): void {
    reportFault(this.context.onFault, error);
    if (this.state === 'open') this.reset('an internal fault');
    else this.lost('an internal fault');
  }

  /** What both ends believe may differ: the peer is told to begin anew. */
  private reset(reason: string): void {
    this.link.send(singleMessage({ type: Type.RESET }));
    this.lost(reason);
  }

  private receiveConnecting(batch: Uint8Array, type: number): void {
    if (type === Type.WELCOME) {
      const welcome = this.decode(payload.welcome, batch, 0);
      if (welcome === undefined || !sameBytes(welcome.nonce, this.nonce)) return;
      if (welcome.heartbeatMs > 0) this.open(welcome);
      else this.countFault('payload');
    } else if (type === Type.BYE) {
      this.receiveBye(batch, 0);
    }
  }

  /** A peer of another version says BYE in its own words: all that is known of it is where version and type stand. */
  private receiveOtherVersion(batch: Uint8Array): void {
    if (batch[OFFSET.type] !== Type.BYE) return;
    const version = batch[OFFSET.version];
    this.end(new TrunklineError('VERSION_UNSUPPORTED', `the peer speaks version ${version}, this end ${VERSION}`));
  }

  /** @internal A message of the session's own, HELLO to CREDIT. */
  receiveOwn(batch: Uint8Array, at: number, type: number): void {
    if (type === Type.HEARTBEAT) {
      const beat = this.decode(payload.heartbeat, batch, at);
      // PROTOCOL.md §5.4: batches were lost or doubled on the way, so what both ends believe may differ
      if (beat !== undefined && beat.batches !== this.incoming.number) {
        this.reset('batches were lost on the link');
      } else if (beat !== undefined && beat.nextBytes > 0) {
        this.liveness.expect(beat.nextBytes);
      }
    } else if (type === Type.CREDIT) {
      const credit = this.decode(payload.credit, batch, at);
      if (credit !== undefined && this.state === 'open' && this.addCredit(credit.limit)) this.events.onCredit(this);
    } else if (type === Type.BYE) {
      this.receiveBye(batch, at);
    } else if (type === Type.RESET) {
      this.lost('the peer does not know the session');
    } else {
      this.countFault('unexpected');
    }
  }

  private receiveBye(batch: Uint8Array, at: number): void {
    const bye = this.decode(payload.bye, batch, at);
    if (bye === undefined) return;
    // a peer that leaves takes what was sent before this end heard of it
    this.flush();
    const code = knownCode(bye.code, 'CLOSED');
    const text = bye.message || (code === 'CLOSED' ? 'the peer left' : undefined);
    this.end(new TrunklineError(code, text, { retryable: bye.retryable }));
  }

  /** Decodes a payload; a bad one is counted and concerns this message only. */
  decode<T>(kind: payload.Readable<T>, batch: Uint8Array, at: number): T | undefined {
    try {
      return payload.readPayload(kind, batch, at);
    } catch {
      this.countFault('payload');
      return undefined;
    }
  }

  countFault(fault: HeaderFault | 'payload' | 'unexpected'): void {
    this.faults[fault] = (this.faults[fault] ?? 0) + 1;
  }

  /**
   * The receiver is done with `bytes` of data: grants them again, in steps small enough for the sender to see who is
   * behind and large enough to cost nothing.
   */
  consume(bytes: number): void {
    this.grants.consume(bytes);
  }

  /**
   * Sends more heartbeats than it announced. The peer gives up this end after some of them, so it can stand still for nearly all of
   * that time.
   */
  beatOften(): void {
    if (this.state !== 'open') return;
    this.beatAfter = this.context.limits.heartbeat / CLOSE_BEATS;
    this.context.timers.start(this.heartbeatTimer, this.beatAfter);
  }

  // ---- states ----

  /** Returns whether there is such a move; one that there is not changes nothing. */
  private move(next: SessionState): boolean {
    if (moves[this.state].includes(next)) {
      this.state = next;
      return true;
    }
    reportFault(this.context.onFault, new TrunklineError('STATE_INVALID', `session: ${this.state} to ${next}`));
    return false;
  }

  private open(peer: payload.Welcome): void {
    if (!this.move('open')) return;
    this.peer = { instance: peer.instance.slice(), name: peer.name.slice(0, MAX_NAME) };
    this.peerMaxMessage = peer.maxMessage;
    this.peerFeatures = FEATURES.filter((feature) => peer.features.includes(feature));
    const { timers } = this.context;
    this.creditLimit = peer.credit;
    this.credit = peer.credit;
    this.exhausted = peer.credit === 0;
    this.initialCredit = peer.credit;
    timers.stop(this.helloTimer);
    timers.start(this.heartbeatTimer, this.beatAfter);
    this.liveness.begin(peer.heartbeatMs);
    this.events.onOpen(this);
  }

  onTimer(timer: Timer): void {
    if (timer === this.helloTimer) {
      this.hello();
    } else {
      this.context.timers.start(timer, this.beatAfter);
      this.beat();
      this.outgoing.rest();
    }
  }

  /** Ends the session of a silent peer, and its connection with all that waits for it. */
  giveUp(reason: string): void {
    this.down(reason);
    this.link.abandon?.();
  }

  /** @internal It gets no data until it is heard. */
  becomeBusy(): void {
    if (this.busy) return;
    this.busy = true;
    this.withheld = Math.max(0, this.credit);
    this.credit -= this.withheld;
    this.exhausted = true;
    this.events.onBusy?.(this);
  }

  /**
   * The link is down, or silent. What has come and waits is dropped with the session, as what was under way; but a peer
   * that said BYE is heard to its end, as there is nothing missing.
   */
  down(reason: string): void {
    if (!this.finishes()) this.lost(reason);
  }

  /** The peer, or what it knows of the session, is gone. */
  lost(reason: string): void {
    if (this.state === 'closed') return;
    this.end(this.farewell ?? new TrunklineError('SESSION_LOST', reason, { retryable: true }));
  }

  /**
   * Says BYE and sends nothing more, but hands over what the peer sent before it hears of that; `close` ends it. A peer that
   * accepted the session does not come back by itself: the HEARTBEAT behind BYE makes it answer with RESET, behind everything.
   */
  leave(code: ErrorCode, accepted: boolean): void {
    if (this.state !== 'open') return;
    this.sayBye(code, '', true);
    if (accepted) this.beat();
    this.move('leaving');
    this.farewell = new TrunklineError(code, undefined, { retryable: true });
    this.context.timers.stop(this.heartbeatTimer);
  }

  private sayBye(code: ErrorCode, message: string, retryable: boolean): void {
    this.flush();
    this.link.send(singleMessage({ type: Type.BYE }, payload.bye.encode({ code, message, retryable })));
  }

  /** Flushes, says BYE and ends. Always succeeds; a closed session stays as it is. */
  close(code: ErrorCode = 'CLOSED', message = '', retryable = false): void {
    if (this.state === 'closed') return;
    if (this.state !== 'leaving') this.sayBye(code, message, retryable);
    const text = message || (code === 'CLOSED' ? 'this end left' : undefined);
    this.end(new TrunklineError(code, text, { retryable }));
  }

  private end(reason: TrunklineError): void {
    if (!this.move('closed')) return;
    const { timers } = this.context;
    timers.stop(this.helloTimer);
    timers.stop(this.heartbeatTimer);
    this.liveness.end();
    this.grants.stop();
    this.incoming.clear();
    this.outgoing.clear();
    this.events.onClosed(this, reason);
  }
}
