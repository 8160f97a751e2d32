import { TrunklineError } from '../errors.js';
import { reportFault } from '../fault.js';
import type { Link, LinkEvents } from '../ports.js';
import { Timer, type TimerOwner } from '../timers.js';
import { TurnoverMap } from '../turnover.js';
import { headerFault, OFFSET, readU32, Type, VERSION } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { sameBytes, singleMessage } from '../wire/single-message.js';
import { Session } from './session.js';
import type { SessionContext, SessionEvents } from './session-types.js';

/** @internal */
export interface SessionHostOptions {
  readonly context: SessionContext;
  readonly events: SessionEvents;
  readonly maxSessions: number;
  /** Whether a peer may open a session although `maxSessions` is reached. */
  readonly isExempt?: (hello: payload.Hello) => boolean;
  /** Called when a HELLO is rejected because `maxSessions` is reached. */
  readonly onFull?: (link: Link, message: string) => void;
  /**
   * Authenticates a HELLO, possibly asynchronously. Repeats of the same HELLO are ignored while the result is pending.
   */
  readonly authenticate?: (hello: payload.Hello, link: Link) => Admission | Promise<Admission>;
  /** Can still reject an authenticated peer. Called in the same synchronous step in which the session opens. */
  readonly refuse?: (hello: payload.Hello, link: Link, admission: object | undefined) => TrunklineError | undefined;
  /** Returns the maximum size of an authenticated peer's messages, given the usual one. */
  readonly maxMessageOf?: (admission: object, usual: number) => number;
  /** Returns the user that WELCOME reports to an authenticated peer. */
  readonly userOf?: (admission: object) => string;
}

/**
 * Result of authentication: an error that rejects the HELLO, or a value that is stored as `session.admission`.
 * @internal
 */
export type Admission = TrunklineError | object | undefined;

/** Maximum length of the nonce and instance ID in a HELLO, in bytes. Both are stored for the whole session. */
const MAX_ID = 64;
const LONE_SURROGATE =
  'the name or token contains a lone surrogate: check whether it was truncated in the middle of a character';
/** Number of sessions pinged per burst when the transport reports a disconnect without identifying the link. */
const PING_BURST = 256;
const PING_PAUSE = 10;
/** Maximum size of a batch of several messages (PROTOCOL.md M-12). */
const SMALL_BATCH = 256 * 1024;

/**
 * The accepting side of sessions. It creates a session for each link that sends a valid HELLO. Any other link is sent
 * RESET and closed, so unauthenticated peers and malformed input leave no state behind.
 * @internal
 */
export class SessionHost implements LinkEvents, TimerOwner {
  private readonly sessions = new TurnoverMap<Link, Session>();
  /** The newest session of each peer process, by instance ID. */
  private readonly newest = new Map<string, Session>();
  private readonly busy = new Set<Session>();
  /** Links whose authentication is pending, with the nonce of their HELLO. */
  private readonly authenticating = new Map<Link, Uint8Array>();
  private readonly events: SessionEvents;
  private stopping = false;
  /** The sessions that still have to be pinged in the search for a disconnected peer. */
  private sweep: IterableIterator<Session> | undefined = undefined;
  private sweepAgain = false;
  private readonly sweepTimer = new Timer(this);
  /** Number of malformed batches received on links without a session. */
  strangers = 0;

  constructor(private readonly options: SessionHostOptions) {
    const { events } = options;
    this.events = {
      onOpen: (session) => events.onOpen(session),
      onControl: (session, type, batch, at) => events.onControl(session, type, batch, at),
      onData: (session, batch, start, end, count) => events.onData(session, batch, start, end, count),
      onCredit: (session) => events.onCredit(session),
      onBusy: (session) => this.busyChanged(session),
      mayPause: (session) => events.mayPause?.(session) === true,
      onClosed: (session, reason) => {
        if (this.sessions.get(session.link) === session) {
          this.sessions.delete(session.link);
          session.link.close();
        }
        this.busy.delete(session);
        const key = textOf(session.peer.instance);
        if (this.newest.get(key) === session) this.newest.delete(key);
        events.onClosed(session, reason);
      },
    };
  }

  private busyChanged(session: Session): void {
    if (session.busy) this.busy.add(session);
    else this.busy.delete(session);
    this.options.events.onBusy?.(session);
    const newest = this.newest.get(textOf(session.peer.instance));
    if (newest !== undefined && newest !== session && !newest.busy) session.liveness.doubt();
  }

  get size(): number {
    return this.sessions.size;
  }

  all(): IterableIterator<Session> {
    return this.sessions.values();
  }

  sessionOf(link: Link): Session | undefined {
    return this.sessions.get(link);
  }

  onBatch(link: Link, batch: Uint8Array): void {
    this.options.context.flusher.beginStep();
    const session = this.sessions.get(link);
    if (batch.length > OFFSET.type && batch[OFFSET.type] === Type.HELLO) this.receiveHello(link, session, batch);
    else if (session !== undefined) session.receive(batch);
    else if (!this.authenticating.has(link)) this.receiveWithoutSession(link, batch);
  }

  private receiveHello(link: Link, session: Session | undefined, batch: Uint8Array): void {
    if (session === undefined && headerFault(batch, 0, batch.length, this.maxMessage) === 'version') {
      // Reject another protocol version with a BYE in this side's version (PROTOCOL.md M-88).
      this.strangers++;
      this.refuse(link, new TrunklineError('VERSION_UNSUPPORTED', `only protocol version ${VERSION} is supported`));
      return;
    }
    const hello = this.readHello(batch);
    if (hello === undefined) {
      if (session !== undefined) session.countFault('payload');
      else if (this.hasLoneSurrogate(batch)) this.refuse(link, new TrunklineError('REQUEST_INVALID', LONE_SURROGATE));
      else this.receiveWithoutSession(link, new Uint8Array(1));
      return;
    }
    if (session !== undefined && sameBytes(session.nonce, hello.nonce)) {
      session.sendWelcome();
      return;
    }
    // Ignore the HELLO while the old session still has received messages to process. The peer will send HELLO again.
    if (session?.finishes()) return;
    // A HELLO with a new nonce ends the link's previous session (PROTOCOL.md §5.3).
    if (session !== undefined) {
      this.sessions.delete(link);
      session.lost('the peer started a new session');
    }
    const asked = this.authenticating.get(link);
    if (asked !== undefined && sameBytes(asked, hello.nonce)) return;
    this.authenticating.delete(link);
    void this.admit(link, hello);
  }

  /**
   * Opens a session, or refuses it with BYE. A peer in this process calls this method in place of sending HELLO, and
   * may leave its IDs empty. Returns a promise if the decision has to wait for the authentication.
   * @internal
   */
  admit(link: Link, hello: payload.Hello): Promise<void> | undefined {
    const refusal = this.refusal(hello);
    if (refusal?.code === 'LIMIT_EXCEEDED') this.options.onFull?.(link, refusal.message);
    const admission = refusal ?? this.options.authenticate?.(hello, link);
    if (admission instanceof Promise) return this.awaitAdmission(link, hello, admission);
    this.decide(link, hello, admission);
    return undefined;
  }

  private awaitAdmission(link: Link, given: payload.Hello, admission: Promise<Admission>): Promise<void> {
    // Copy the nonces and instance ID, which are views into the received batch, because they are needed after
    // authentication completes.
    const { nonce, instance, previous } = given;
    const hello = { ...given, nonce: nonce.slice(), instance: instance.slice(), previous: previous.slice() };
    this.authenticating.set(link, hello.nonce);
    const { flusher, onFault } = this.options.context;
    const answer = (result: Admission) => {
      // Ignore the result if the peer has disconnected or sent a new HELLO in the meantime.
      if (this.authenticating.get(link) !== hello.nonce) return;
      this.authenticating.delete(link);
      flusher.beginStep();
      this.decide(link, hello, this.stopping ? this.refusal(hello) : result);
      flusher.endStep();
    };
    return admission.then(answer, (error) => {
      reportFault(onFault, error);
      answer(new TrunklineError('UNAUTHENTICATED'));
    });
  }

  private decide(link: Link, hello: payload.Hello, admission: Admission): void {
    const refusal = admission instanceof TrunklineError ? admission : this.options.refuse?.(hello, link, admission);
    if (refusal !== undefined) this.refuse(link, refusal);
    else this.accept(link, hello, admission);
  }

  private refuse(link: Link, { code, message, retryable }: TrunklineError): void {
    link.send(singleMessage({ type: Type.BYE }, payload.bye.encode({ code, message, retryable })));
    link.close();
  }

  private get maxMessage(): number {
    return this.options.context.limits.maxMessage;
  }

  private accept(link: Link, hello: payload.Hello, admission: object | undefined): void {
    const usual = this.maxMessage;
    const maxMessage = (admission && this.options.maxMessageOf?.(admission, usual)) ?? usual;
    // A connection can outlast its session, so a limit is also lifted.
    link.limitBatches?.(maxMessage < usual ? Math.max(maxMessage, SMALL_BATCH) : Number.POSITIVE_INFINITY);
    const user = (link.inProcess === undefined && admission && this.options.userOf?.(admission)) || '';
    const session = Session.accept(link, this.options.context, this.events, hello, admission, { maxMessage, user });
    if (session.state === 'closed') {
      link.close();
      return;
    }
    this.sessions.set(link, session);
    if (session.peer.instance.length === 0) return;
    this.newest.set(textOf(session.peer.instance), session);
    for (const other of this.busy) if (sameBytes(other.peer.instance, session.peer.instance)) other.liveness.doubt();
  }

  private readHello(batch: Uint8Array): payload.Hello | undefined {
    if (headerFault(batch, 0, batch.length, this.maxMessage) !== undefined) return undefined;
    try {
      const hello = payload.readPayload(payload.hello, batch, 0);
      return isId(hello.nonce) && isId(hello.instance) && hello.previous.length <= MAX_ID ? hello : undefined;
    } catch {
      return undefined;
    }
  }

  /**
   * Detects a HELLO whose name or token contains a lone surrogate. Without an explicit rejection, the peer would retry
   * forever.
   */
  private hasLoneSurrogate(batch: Uint8Array): boolean {
    return (
      headerFault(batch, 0, batch.length, this.maxMessage) === undefined && payload.hasCutText(payload.hello, batch, 0)
    );
  }

  private refusal(hello: payload.Hello): TrunklineError | undefined {
    if (this.stopping) return new TrunklineError('SHUTTING_DOWN', undefined, { retryable: true });
    if (hello.heartbeatMs === 0) return new TrunklineError('REQUEST_INVALID', 'heartbeat_ms must not be 0');
    const isFull = this.sessions.size + this.authenticating.size >= this.options.maxSessions;
    if (isFull && !this.options.isExempt?.(hello)) {
      return new TrunklineError('LIMIT_EXCEEDED', `the limit of ${this.options.maxSessions} sessions is reached`, {
        retryable: true,
      });
    }
    return undefined;
  }

  private receiveWithoutSession(link: Link, batch: Uint8Array): void {
    const { maxMessage } = this;
    let valid = batch.length > 0;
    for (let at = 0; valid && at < batch.length; at += readU32(batch, at)) {
      valid = headerFault(batch, at, batch.length, maxMessage) === undefined;
    }
    const type = batch[OFFSET.type];
    if (!valid) this.strangers++;
    // Never answer a RESET or BYE with a RESET, because the two sides could then reply to each other forever.
    else if (type !== Type.RESET && type !== Type.BYE) link.send(singleMessage({ type: Type.RESET }));
    link.close();
  }

  onDown(link: Link, reason: string): void {
    this.authenticating.delete(link);
    this.sessions.get(link)?.down(reason);
  }

  /**
   * Finds a disconnected peer by pinging all sessions. Pings go out in bursts, so that 10,000 sessions do not block the
   * event loop.
   */
  onSuspect(): void {
    if (this.sweep !== undefined) {
      this.sweepAgain = true;
      return;
    }
    this.sweep = this.sessions.values();
    this.onTimer();
  }

  onTimer(): void {
    const { timers } = this.options.context;
    for (let count = 0; count < PING_BURST; count++) {
      const next = this.sweep?.next();
      if (next === undefined || next.done) {
        this.sweep = this.sweepAgain ? this.sessions.values() : undefined;
        this.sweepAgain = false;
        break;
      }
      next.value.ping();
    }
    if (this.sweep !== undefined) timers.start(this.sweepTimer, PING_PAUSE);
  }

  onStepEnd(): void {
    this.options.context.flusher.endStep();
  }

  /** Rejects every further HELLO with SHUTTING_DOWN. */
  refuseNew(): void {
    this.stopping = true;
  }

  /** Ends every session with BYE. */
  close(code: 'SHUTTING_DOWN' | 'CLOSED' = 'SHUTTING_DOWN'): void {
    this.stopping = true;
    this.authenticating.clear();
    this.sweep = undefined;
    this.options.context.timers.stop(this.sweepTimer);
    for (const session of [...this.sessions.values()]) session.close(code, '', true);
  }
}

function textOf(bytes: Uint8Array): string {
  return bytes.length === 0 ? '' : String.fromCharCode(...bytes);
}

function isId(bytes: Uint8Array): boolean {
  return bytes.length > 0 && bytes.length <= MAX_ID;
}
