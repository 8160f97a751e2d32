import { TrunklineError } from '../errors.js';
import { HANDSHAKE_REFUSED, type Link, type LinkEvents, type Log, type Transport } from '../ports.js';
import { Timer, type TimerOwner } from '../timers.js';
import { Waiters } from '../waiters.js';
import { Type } from '../wire/header.js';
import { isWellFormed } from '../wire/text.js';
import type { ShownCredentials } from './greeting.js';
import { Session } from './session.js';
import type { SessionContext, SessionEvents, WaitingEvent } from './session-types.js';

/** What a connection carries: the subscriber's side, the provider's side, or both (rule 13). */
export interface Role {
  /** A session is open; a role that was added later hears of the current one at once. */
  onOpen(session: Session): void;
  /** Returns whether the message is this role's business. */
  onControl(session: Session, type: number, batch: Uint8Array, at: number): boolean;
  onData(session: Session, batch: Uint8Array, start: number, end: number, count: number): boolean;
  onCredit(session: Session): void;
  onBusy?(session: Session): void;
  /** The session ended; `final`: there will be no other. */
  onLost(reason: TrunklineError, final: boolean): void;
  /** HANDSHAKE_REFUSED by every address, and nobody waits for `ready`. It is tried on, slowly; told once per series. */
  onRefused?(error: TrunklineError): void;
  /** There has been no session for a while. It is tried on. Returns whether anybody was told; otherwise it is logged. */
  onWaiting?(waiting: WaitingEvent): boolean;
}

export interface ConnectionOptions {
  readonly context: SessionContext;
  readonly transport: Transport;
  /** Tried in order, again and again. */
  readonly addresses: readonly string[];
  /** `shuffled`: none is preferred, so none is waited for. `ways`: all lead to one peer. Default: as the peer says. */
  readonly order?: 'shuffled' | 'ways';
  /** Credentials; a function is asked anew for each session, and may take its time. */
  readonly token?: string | (() => string | Promise<string>);
  /** Shows an address which key this end has, for a session with this nonce. */
  readonly prove?: (address: string, nonce: Uint8Array) => ShownCredentials;
  readonly log: Log;
  /** How long one address is tried before the next, ms; a single one is dialled anew after `PATIENCE` times as long. */
  readonly attempt?: number;
  /** Gives back what was made for this connection alone, its transport. */
  readonly dispose?: () => Promise<void>;
  /** Most of the random wait before HELLO after a connection came back, ms: not all peers at one moment (rule 11). */
  readonly jitter?: number;
  /** What is at the other end, for people. Default: `dispatcher`. */
  readonly seeks?: string;
}

/** How long there may be no session before somebody is told, ms: a restart of the other end is nothing to talk about. */
const QUIET = 1000;

/** A session that stood for this long, ms, shows that the peer is well: what failed before it counts no more. */
const STEADY = 1000;
const PATIENCE = 5;
/** Where any address is as good as another one, one that has no connection after so long is passed over once, ms. */
const HURRY = 300;

export type ConnectionState = 'connecting' | 'open' | 'closed';

/**
 * The dialling end: keeps one session with the first address that answers, for as long as it is not closed. Every
 * role hears of sessions as they come and go and does its own requesting again (rule 11).
 */
export class Connection implements TimerOwner {
  state: ConnectionState = 'connecting';
  /** Nonce of the session that was last open. */
  private previous: Uint8Array | undefined = undefined;
  session: Session | undefined = undefined;
  /** Why the connection is closed. */
  closedBy: TrunklineError | undefined = undefined;

  private readonly roles: Role[] = [];
  private readonly waiting = new Waiters();
  private disposed: Promise<void> = Promise.resolve();
  private link: Link | undefined = undefined;
  private linkUp = false;
  /** A token was asked for and is not there yet. */
  private fetching = false;
  private index = 0;
  /** How many more addresses may be passed over in a hurry. */
  private hurried = 0;
  private readonly hurryTimer = new Timer(this);
  /** When the time for the address began. */
  private triedSince = 0;
  /** Attempts and short sessions that failed in a row. */
  private failures = 0;
  private openedAt = 0;
  /** Addresses that refused the handshake since the last session. */
  private readonly refusedBy = new Set<string>();
  /** Why the addresses that were tried since the last session have given none. */
  private readonly troubles = new Map<string, string>();
  /** What the peer at the current address said instead of WELCOME. */
  private refusal = '';
  /** Runs while there is no session and nobody was told. */
  private readonly quietTimer = new Timer(this);
  private readonly attemptTimer = new Timer(this);
  private readonly helloTimer = new Timer(this);
  private readonly events: SessionEvents;
  private readonly linkEvents: LinkEvents;

  constructor(private readonly options: ConnectionOptions) {
    if (options.addresses.length === 0) throw new TrunklineError('ADDRESS_INVALID', 'no address given');
    this.events = {
      onOpen: (session) => this.opened(session),
      onControl: (session, type, batch, at) => this.control(session, type, batch, at),
      onData: (session, batch, start, end, count) => this.data(session, batch, start, end, count),
      onCredit: (session) => {
        for (const role of [...this.roles]) role.onCredit(session);
      },
      onBusy: (session) => {
        for (const role of [...this.roles]) role.onBusy?.(session);
      },
      onClosed: (session, reason) => this.sessionClosed(session, reason),
    };
    this.linkEvents = {
      onBatch: (link, batch) => this.receive(link, batch),
      onUp: (link) => this.up(link),
      onDown: (link, reason) => this.down(link, reason),
      onStepEnd: () => this.options.context.flusher.endStep(),
    };
    if (options.order === 'shuffled') this.hurried = options.addresses.length - 1;
    this.dial();
    options.context.timers.start(this.quietTimer, QUIET);
  }

  get address(): string {
    return this.options.addresses[this.index]!;
  }

  get context(): SessionContext {
    return this.options.context;
  }

  addRole(role: Role): void {
    this.roles.push(role);
    if (this.session?.state === 'open') role.onOpen(this.session);
  }

  /** The connection closes with its last role. Resolves when nothing of the role, or of the connection, is left. */
  removeRole(role: Role): Promise<void> {
    const at = this.roles.indexOf(role);
    if (at >= 0) this.roles.splice(at, 1);
    return this.roles.length === 0 ? this.close() : Promise.resolve();
  }

  /**
   * Resolves when a session is open.
   * @throws TrunklineError the reason the connection closed, HANDSHAKE_REFUSED (it is tried on all the same), ABORTED,
   * TIMEOUT: what is missing, and why
   */
  ready(signal?: AbortSignal, timeoutMs?: number): Promise<void> {
    if (this.state === 'open') return Promise.resolve();
    if (this.state === 'closed') return Promise.reject(this.closedBy!);
    return this.waiting.wait(
      signal,
      timeoutMs === undefined
        ? undefined
        : {
            timers: this.context.timers,
            ms: timeoutMs,
            error: () => new TrunklineError('TIMEOUT', `${this.missing} within ${timeoutMs} ms`, { retryable: true }),
          },
    );
  }

  /** What is missing and why, while there is no session: `no dispatcher at tcp://127.0.0.1:7400 (ECONNREFUSED)`. */
  get missing(): string {
    this.noteTrouble();
    const places = [...this.troubles].map(([address, trouble]) => `${address} (${trouble})`);
    return `no ${this.options.seeks ?? 'dispatcher'} at ${places.join(', ')}`;
  }

  /** Remembers why the address that is tried now has given no session. */
  private noteTrouble(): void {
    const unanswered = this.linkUp ? 'connected, but nobody answers' : '';
    const trouble = this.refusal || unanswered || this.link?.trouble || this.lastDown || 'no connection';
    this.troubles.set(this.address, trouble);
  }

  /** There has been no session for a while: who listens is told, otherwise it is logged; once until there is one again. */
  private tellWaiting(): void {
    const yet = this.openedAt === 0 ? ' yet' : '';
    const waiting = { code: 'DISCONNECTED', message: `${this.missing}${yet}; still trying` } as const;
    let notified = false;
    for (const role of [...this.roles]) if (role.onWaiting?.(waiting)) notified = true;
    if (!notified) this.options.log.warn({ code: waiting.code }, waiting.message);
  }

  private dial(): void {
    this.linkUp = false;
    this.link = this.options.transport.dial(this.address, this.linkEvents);
    this.startAttempt();
    if (this.hurried === 0) return;
    this.hurried--;
    this.context.timers.start(this.hurryTimer, HURRY);
  }

  /**
   * The time for an address. A single one that is down is dialled by its transport; up and silent it may be dead, and
   * neither end hears of it.
   */
  private startAttempt(): void {
    if (this.single && !this.linkUp) return;
    const { clock, timers } = this.options.context;
    this.triedSince = clock.now();
    timers.start(this.attemptTimer, this.attempt);
  }

  private get attempt(): number {
    const { attempt = 2000 } = this.options;
    return this.single ? attempt * PATIENCE : attempt;
  }

  private get single(): boolean {
    return this.options.addresses.length === 1;
  }

  private up(link: Link): void {
    if (link !== this.link || this.state === 'closed') return;
    this.linkUp = true;
    this.context.timers.stop(this.hurryTimer);
    if (this.single && this.state === 'connecting') this.startAttempt();
    if (this.session === undefined) this.helloSoon();
    else this.session.ping();
  }

  private down(link: Link, reason: string): void {
    if (link !== this.link || this.state === 'closed') return;
    this.linkUp = false;
    this.options.context.timers.stop(this.helloTimer);
    if (this.single) this.options.context.timers.stop(this.attemptTimer);
    this.options.log.debug({ address: this.address, reason }, 'link down');
    this.lastDown = reason;
    this.session?.down(reason);
    if (reason === HANDSHAKE_REFUSED) this.refused();
  }

  /** Wrong keys look like a dead peer to whoever only waits: it is told once every address was asked. */
  private refused(): void {
    const { addresses, log } = this.options;
    this.refusedBy.add(this.address);
    log.info({ address: this.address }, 'the handshake was refused');
    if (this.refusedBy.size < new Set(addresses).size) {
      this.nextAddress();
      return;
    }
    const error = new TrunklineError('HANDSHAKE_REFUSED', `the handshake was refused by ${addresses.join(', ')}`);
    const awaited = this.waiting.size > 0;
    this.waiting.reject(error);
    if (!awaited) for (const role of [...this.roles]) role.onRefused?.(error);
  }

  /** What the transport last said about a link that is down, for people. */
  lastDown = '';

  /** At once the first time; after a loss with a random wait that grows with failures. */
  private helloSoon(): void {
    const { clock, timers, random } = this.options.context;
    if (this.failures === 0) {
      this.begin();
      return;
    }
    const max = (this.options.jitter ?? 100) * Math.min(32, 2 ** (this.failures - 1));
    const wait = random.next() * max;
    timers.start(this.helloTimer, wait);
    // The address has its time besides the wait, or HELLO would seldom be sent. A link that flaps gains one wait, not many.
    if (!this.attemptTimer.active) return;
    timers.start(this.attemptTimer, Math.max(0, this.triedSince + this.attempt + wait - clock.now()));
  }

  private begin(): void {
    if (this.session !== undefined || this.link === undefined || this.state === 'closed') return;
    const { token = '' } = this.options;
    if (typeof token === 'string') this.greet(token);
    else if (!this.fetching) this.fetch(token);
  }

  /** Asks for a token; the HELLO follows when it is there, on whatever link is up by then. */
  private fetch(token: () => string | Promise<string>): void {
    try {
      const given = token();
      if (typeof given === 'object') {
        this.fetching = true;
        Promise.resolve(given).then(
          (fetched) => this.fetched(fetched),
          (error) => this.fetched(undefined, error),
        );
      } else this.fetched(given);
    } catch (error) {
      this.fetched(undefined, error);
    }
  }

  private fetched(token: unknown, error?: unknown): void {
    this.fetching = false;
    if (this.session !== undefined || !this.linkUp || this.state === 'closed') return;
    if (typeof token === 'string' && isWellFormed(token)) {
      this.greet(token);
      return;
    }
    const reason = error instanceof Error ? error.message : 'the function gave no text';
    this.refusal = `there is no token for it: ${reason}`;
    this.failures++;
    this.helloSoon();
  }

  private greet(token: string): void {
    if (this.link === undefined) return;
    const { context, prove } = this.options;
    const nonce = context.random.bytes(8);
    const credentials = { token, ...prove?.(this.address, nonce) };
    // assigned before HELLO leaves: a simulated link may answer within the call
    this.session = new Session(this.link, context, this.events, nonce, credentials, this.previous);
    this.session.hello();
  }

  onTimer(timer: Timer): void {
    if (timer === this.quietTimer) {
      this.tellWaiting();
      return;
    }
    if (timer === this.helloTimer) {
      this.begin();
      return;
    }
    if (this.state !== 'connecting') return;
    this.nextAddress();
  }

  private nextAddress(): void {
    const { addresses, context } = this.options;
    context.timers.stop(this.helloTimer);
    context.timers.stop(this.hurryTimer);
    const { session, link } = this;
    this.session = undefined;
    this.link = undefined;
    this.noteTrouble();
    this.refusal = '';
    session?.lost('no answer');
    link?.close();
    this.index = (this.index + 1) % addresses.length;
    this.dial();
  }

  private receive(link: Link, batch: Uint8Array): void {
    if (link !== this.link) return;
    this.options.context.flusher.beginStep();
    this.session?.receive(batch);
  }

  private opened(session: Session): void {
    if (this.session !== session) return;
    this.state = 'open';
    this.hurried = 0;
    this.previous = session.nonce;
    this.openedAt = this.options.context.clock.now();
    this.refusedBy.clear();
    this.troubles.clear();
    this.refusal = '';
    this.options.context.timers.stop(this.attemptTimer);
    this.options.context.timers.stop(this.quietTimer);
    this.options.log.info({ address: this.address, peer: session.peer.name }, 'connected');
    for (const role of [...this.roles]) if (session.state === 'open') role.onOpen(session);
    this.waiting.resolve();
  }

  private control(session: Session, type: number, batch: Uint8Array, at: number): void {
    for (const role of this.roles) if (role.onControl(session, type, batch, at)) return;
    if (type !== Type.RESET) session.countFault('unexpected');
  }

  private data(session: Session, batch: Uint8Array, start: number, end: number, count: number): void {
    for (const role of this.roles) if (role.onData(session, batch, start, end, count)) return;
    session.consume(end - start);
  }

  private sessionClosed(session: Session, reason: TrunklineError): void {
    if (this.session !== session || this.state === 'closed') return;
    this.session = undefined;
    const wasOpen = this.state === 'open';
    // a loss is worth another try; a peer that said why it will not have us is final unless it says otherwise
    const final = !reason.retryable;
    if (wasOpen || final) this.options.log.info({ address: this.address, reason: reason.message }, 'disconnected');
    if (final) {
      this.finish(reason);
      return;
    }
    this.state = 'connecting';
    this.countFailure(wasOpen, reason);
    this.refusal = wasOpen || reason.code === 'SESSION_LOST' ? '' : reason.message;
    if (wasOpen) {
      for (const role of [...this.roles]) role.onLost(reason, false);
      if (this.closedBy !== undefined) return;
      this.startAttempt();
      this.options.context.timers.start(this.quietTimer, QUIET);
      const { order, addresses } = this.options;
      if (!this.single && (order === 'shuffled' || (order === undefined && session.peerFeatures.includes('node')))) {
        this.hurried = addresses.length - 2;
        this.nextAddress();
        return;
      }
    } else if (!this.single && this.linkUp) {
      // it is there and refuses: another one may not
      this.nextAddress();
      return;
    }
    if (this.linkUp && this.session === undefined) this.helloSoon();
  }

  /** A RESET costs one round trip the first time; one after the other they are a loop, and wait longer and longer. */
  private countFailure(wasOpen: boolean, reason: TrunklineError): void {
    const steady = wasOpen && this.options.context.clock.now() - this.openedAt >= STEADY;
    if (steady) this.failures = 0;
    if (!steady || !this.linkUp || reason.code !== 'SESSION_LOST') this.failures++;
  }

  private finish(reason: TrunklineError): void {
    if (this.state === 'closed') return;
    this.state = 'closed';
    this.closedBy = reason;
    const { timers } = this.options.context;
    timers.stop(this.attemptTimer);
    timers.stop(this.helloTimer);
    timers.stop(this.hurryTimer);
    timers.stop(this.quietTimer);
    this.link?.close();
    this.link = undefined;
    this.session = undefined;
    // first of all: a role that closes the connection from within `onLost` waits for it too
    this.disposed = this.options.dispose?.() ?? Promise.resolve();
    for (const role of [...this.roles]) role.onLost(reason, true);
    this.waiting.reject(reason);
  }

  /** Says BYE and stops. Always resolves, in every state, once the transport has let go too. */
  close(reason = new TrunklineError('CLOSED', 'the connection was closed')): Promise<void> {
    if (this.state !== 'closed') {
      const { session } = this;
      this.session = undefined;
      session?.close('CLOSED');
      this.finish(reason);
    }
    return this.disposed;
  }
}
