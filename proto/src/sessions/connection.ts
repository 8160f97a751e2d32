import { TrunklineError } from '../errors.js';
import {
  HANDSHAKE_REFUSED,
  type Link,
  type LinkEvents,
  type Log,
  silentLog,
  type Transport,
  UNANSWERED,
} from '../ports.js';
import { Timer, type TimerOwner } from '../timers.js';
import { Waiters } from '../waiters.js';
import { OFFSET, readU32, readU53, Type } from '../wire/header.js';
import { LeaveCause, NO_SERVICE } from '../wire/header-values.js';
import * as payload from '../wire/payload.js';
import { relaysStreams, type ShownCredentials } from './greeting.js';
import { Session } from './session.js';
import type { SessionContext, SessionEvents, WaitingEvent } from './session-types.js';
import { callTokenFunction, TOKEN_TIMEOUT, type TokenFunction, TokenRenewal } from './token-renewal.js';
import { createUserCheck, type UserCheck } from './user-check.js';
import { ownVersion, refuseOlderDispatcher } from './versions.js';

/**
 * A subscriber client or a provider, as seen by the connection that it uses. A client and a provider can share one
 * connection.
 * @internal
 */
export interface Role {
  /**
   * Called when a session opens. A client or provider that joins an already open connection gets this call immediately.
   */
  onOpen(session: Session): void;
  /** Handles a control message. Returns false to pass the message to the next client or provider on the connection. */
  onControl(session: Session, type: number, batch: Uint8Array, at: number): boolean;
  onData(session: Session, batch: Uint8Array, start: number, end: number, count: number): boolean;
  onCredit(session: Session): void;
  onBusy?(session: Session): void;
  /** @internal */
  onDelay?(session: Session): void;
  /** Called when the session ends. `final` is true if the connection will not reconnect. */
  onLost(reason: TrunklineError, final: boolean): void;
  /**
   * Called once per outage when every address has refused the handshake or has too old a dispatcher, unless a pending
   * `ready` call receives the error instead. The connection keeps retrying at long intervals.
   */
  onRefused?(error: TrunklineError): void;
  /** Called after the final `onLost` if the peer has ended the connection and no `ready` call reports the error. */
  onFailed?(error: TrunklineError): void;
  /** Called when the peer rejects the token in HELLO. Returns true to keep retrying instead of closing. */
  onUnauthenticated?(error: TrunklineError): boolean;
  /**
   * Called when the connection has been without a session for one second. Returns false if the application has no
   * `waiting` listener, in which case the connection logs the event.
   */
  onWaiting?(waiting: WaitingEvent): boolean;
}

/** @internal */
export interface ConnectionOptions {
  readonly context: SessionContext;
  readonly transport: Transport;
  /** Addresses to try in order, repeating until one responds. */
  readonly addresses: readonly string[];
  /**
   * Describes the address list, which determines how quickly the connection fails over. `shuffled` means that no
   * address is preferred, so a slow address is skipped quickly. `ways` means that all addresses lead to the same peer.
   * By default, failover is quick only if the peer is a cluster node.
   */
  readonly order?: 'shuffled' | 'ways';
  /** Authentication token. A function is called for every new session and before the token expires. */
  readonly token?: string | (() => string | Promise<string>);
  /** Returns the credentials that prove ownership of this side's CURVE key, for one address and session nonce. */
  readonly prove?: (address: string, nonce: Uint8Array) => ShownCredentials;
  readonly log: Log;
  /**
   * Time to try one address before moving to the next, in milliseconds. If there is only one address, the connection
   * waits five times as long and then reconnects. Otherwise the time doubles up to that limit for a silent address.
   */
  readonly attempt?: number;
  /** @internal Whether the token function only reads a setting, so that calling it again yields no fresher token. */
  readonly hasFixedToken?: boolean;
  /** Called on close to release resources that only this connection uses, such as its transport. */
  readonly dispose?: () => Promise<void>;
  /**
   * Maximum random delay before HELLO after a reconnect, in milliseconds, so that peers do not all return at once.
   */
  readonly jitter?: number;
  /** The kind of peer. Only a provider may have an older major version than this side. Default: `dispatcher`. */
  readonly seeks?: 'dispatcher' | 'node' | 'provider';
}

/** Time without a session before the `waiting` event, in milliseconds. A quick restart of the peer is not reported. */
const WAITING_DELAY = 1000;

/** A session that lasts this many milliseconds counts as stable and resets the reconnect backoff. */
const STABLE_AFTER = 1000;
/** The longest attempt, as a multiple of the option `attempt`. A single address gets it from the start. */
const MAX_ATTEMPT_FACTOR = 5;
/**
 * Short connect timeout, in milliseconds, used when failing over to another address that is just as suitable. It
 * applies to the first attempt at each address, and later attempts get the normal timeout.
 */
const FAST_FAILOVER = 300;
/**
 * Time for which a client that has been connected keeps trying new tokens after a rejection, in milliseconds. During a
 * key rotation, the identity provider may sign with a key that the dispatcher does not have yet.
 */
const REJECTION_PATIENCE = 30_000;
/**
 * The most that the time between two rejections counts toward that patience, in milliseconds. It exceeds the backoff,
 * so a longer interval means that the client was offline or suspended.
 */
const MAX_REJECTION_INTERVAL = 5000;

/** Time that another node has to answer when the current one is cut off, in milliseconds. */
const SCOUT_TIMEOUT = 10_000;

export type ConnectionState = 'connecting' | 'open' | 'closed';

/**
 * The connecting side of a session. It maintains one session with the first address that responds, and reconnects until
 * it is closed. After a reconnect, it notifies the clients and providers that use it, so that they resend their
 * requests.
 */
export class Connection implements TimerOwner {
  /** @internal Keeps Vue from wrapping the connection in a proxy, which cannot read the private names of its timers. */
  readonly [Symbol.toStringTag] = 'Connection';
  /** @internal The connection itself, also if it is read through another proxy. */
  readonly self: Connection = this;
  state: ConnectionState = 'connecting';
  /** Nonce of the most recent open session. */
  private previous: Uint8Array | undefined = undefined;
  /** @internal */
  session: Session | undefined = undefined;
  /** Reason why the connection closed. Undefined until then. */
  closedBy: TrunklineError | undefined = undefined;
  /** @internal Connections that serve one client are given the same check before their first session. */
  checkUser: UserCheck = createUserCheck();
  /** @internal Whether the connection has closed because its credentials belong to another user. */
  hasUserChanged = false;

  private readonly roles: Role[] = [];
  private readonly waiting = new Waiters();
  private disposed: Promise<void> = Promise.resolve();
  private link: Link | undefined = undefined;
  private linkUp = false;
  /** Runs while a call to the token function is pending. */
  private readonly tokenTimer = new Timer(this);
  /** Holds the options and the token of the latest HELLO, which must not show when a program logs its connection. */
  private readonly concealedState: () => { readonly options: ConnectionOptions; token: string };
  private renewal: TokenRenewal | undefined = undefined;
  /** Time of the latest rejected token since the last session. */
  private rejectedAt: number | undefined = undefined;
  /** The part of `REJECTION_PATIENCE` that has been used since the last session. */
  private rejectedFor = 0;
  private index = 0;
  /** The length of the next attempt as a multiple of the option `attempt`, by address index. The default is 1. */
  private attemptFactors: number[] = [];
  /** Number of remaining connection attempts that use the short failover timeout instead of the normal timeout. */
  private fastFailovers = 0;
  private readonly failoverTimer = new Timer(this);
  /** Start time of the attempt on the current address. */
  private triedSince = 0;
  /** Number of consecutive failed attempts and short-lived sessions, which determines the backoff. */
  private failures = 0;
  private openedAt = 0;
  /** Addresses that refused the handshake or had too old a dispatcher since the last session, with the reason. */
  private readonly refusedBy = new Map<string, string>();
  /** Reason for the failure of each address tried since the last session. */
  private readonly problems = new Map<string, string>();
  /** Reason with which the peer at the current address rejected HELLO. */
  private refusal = '';
  /** Delays the `waiting` event while there is no session. */
  private readonly waitingTimer = new Timer(this);
  private readonly attemptTimer = new Timer(this);
  private readonly helloTimer = new Timer(this);
  private readonly events: SessionEvents;
  private readonly linkEvents: LinkEvents;
  /** The connections that look for another dispatcher to move to, by address index. */
  private readonly scouts: Connection[] = [];
  /** Index of the address at which one has been found, until it is dialed. */
  private nextAddressIndex: number | undefined = undefined;

  /** @internal */
  constructor(options: ConnectionOptions) {
    if (options.addresses.length === 0) throw TrunklineError.ofCall('ADDRESS_INVALID', 'no address given');
    const secrets = { options, token: '' };
    this.concealedState = () => secrets;
    this.events = {
      onOpen: (session) => this.opened(session),
      onControl: (session, type, batch, at) => this.control(session, type, batch, at),
      onData: (session, batch, start, end, count) => this.data(session, batch, start, end, count),
      onCredit: (session) => {
        for (const role of [...this.roles]) role.onCredit(session);
      },
      onDelay: (session) => {
        for (const role of [...this.roles]) role.onDelay?.(session);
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
    if (options.order === 'shuffled') this.fastFailovers = options.addresses.length - 1;
    this.dial();
    options.context.timers.start(this.waitingTimer, WAITING_DELAY);
  }

  get address(): string {
    return this.options.addresses[this.index]!;
  }

  /** @internal */
  get context(): SessionContext {
    return this.options.context;
  }

  /** @internal */
  addRole(role: Role): void {
    this.roles.push(role);
    if (this.session?.state === 'open') role.onOpen(this.session);
  }

  /**
   * Detaches a client or provider, and closes the connection if no other uses it. Resolves when all resources are
   * released.
   * @internal
   */
  removeRole(role: Role): Promise<void> {
    const at = this.roles.indexOf(role);
    if (at >= 0) this.roles.splice(at, 1);
    return this.roles.length === 0 ? this.close() : Promise.resolve();
  }

  /**
   * Resolves when a session is open.
   * @throws TrunklineError TIMEOUT with the cause, ABORTED, HANDSHAKE_REFUSED or VERSION_UNSUPPORTED (the connection
   * keeps retrying after both), or the error that closed the connection.
   * @internal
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
            error: () =>
              TrunklineError.ofCall('TIMEOUT', `${this.missing} within ${timeoutMs} ms`, { retryable: true }),
          },
    );
  }

  /**
   * Describes why there is no session, for example `no dispatcher at tcp://127.0.0.1:7400 (ECONNREFUSED)`.
   * @internal
   */
  get missing(): string {
    this.recordProblem();
    const places = [...this.problems].map(([address, trouble]) => `${address} (${trouble})`);
    return `no ${this.options.seeks ?? 'dispatcher'} at ${places.join(', ')}`;
  }

  /** Records why the current address has not produced a session. */
  private recordProblem(): void {
    const unanswered = this.linkUp ? 'connected, but no reply' : '';
    const pending = this.linkUp && this.tokenTimer.active ? 'waiting for the token function to return' : '';
    const trouble = this.refusal || pending || unanswered || this.link?.trouble || this.lastDown || 'no connection';
    this.problems.set(this.address, trouble);
  }

  /** Emits the `waiting` event once per outage, or logs a warning if the application has no listener for the event. */
  private reportWaiting(): void {
    const yet = this.openedAt === 0 ? ' yet' : '';
    const waiting = { code: 'DISCONNECTED', message: `${this.missing}${yet}; still trying` } as const;
    let notified = false;
    for (const role of [...this.roles]) if (role.onWaiting?.(waiting)) notified = true;
    if (!notified) this.options.log.warn({ code: waiting.code }, waiting.message);
  }

  private get options(): ConnectionOptions {
    return this.concealedState().options;
  }

  private get token(): string {
    return this.concealedState().token;
  }

  private dial(): void {
    this.linkUp = false;
    this.link = this.options.transport.dial(this.address, this.linkEvents);
    // A new link knows nothing of the earlier timeouts at its address, and would give up before the attempt ends.
    if ((this.attemptFactors[this.index] ?? 1) > 1) this.link.extendHandshake?.(this.attempt);
    this.startAttempt();
    if (this.fastFailovers === 0) return;
    this.fastFailovers--;
    this.context.timers.start(this.failoverTimer, FAST_FAILOVER);
  }

  /**
   * Starts the timeout for opening a session at the current address. If there is only one address, the timeout serves
   * only to detect a half-open connection, so it runs only while the link is up. The transport itself retries a link
   * that is down.
   */
  private startAttempt(): void {
    if (this.single && !this.linkUp) return;
    const { clock, timers } = this.options.context;
    this.triedSince = clock.now();
    timers.start(this.attemptTimer, this.attempt);
  }

  private get attempt(): number {
    const { attempt = 2000 } = this.options;
    return attempt * (this.single ? MAX_ATTEMPT_FACTOR : (this.attemptFactors[this.index] ?? 1));
  }

  /**
   * Called when an attempt has timed out. A silent address may be busy or behind a slow link, so it gets more time in
   * the next round. One that has failed does not, because waiting for it would only delay the others.
   */
  private adjustAttempt(): void {
    const attemptFactors = this.attemptFactors;
    const index = this.index;
    const hasFailed = !this.linkUp && this.link?.trouble && this.link.trouble !== UNANSWERED;
    attemptFactors[index] = hasFailed ? 1 : Math.min(MAX_ATTEMPT_FACTOR, 2 * (attemptFactors[index] ?? 1));
  }

  private get single(): boolean {
    return this.options.addresses.length === 1;
  }

  private up(link: Link): void {
    if (link !== this.link || this.state === 'closed') return;
    this.linkUp = true;
    this.context.timers.stop(this.failoverTimer);
    if (this.single && this.state === 'connecting') this.startAttempt();
    if (this.session === undefined) this.scheduleHello();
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

  /**
   * Reports a refused handshake once every address has refused. Otherwise a wrong key would look like an unreachable
   * peer.
   */
  private refused(): void {
    const { log } = this.options;
    const reason = this.link?.trouble ?? '';
    this.refusedBy.set(this.address, reason === HANDSHAKE_REFUSED ? '' : reason);
    log.info({ address: this.address, reason }, 'the handshake was refused');
    if (!this.isRefusedEverywhere) {
      this.nextAddress();
      return;
    }
    const places = [...this.refusedBy].map(([address, cause]) => (cause === '' ? address : `${address} (${cause})`));
    this.reportRefusal(TrunklineError.ofCall('HANDSHAKE_REFUSED', `the handshake was refused by ${places.join(', ')}`));
  }

  /** Ends the session with a dispatcher that is too old. The connection keeps trying, because it may be upgraded. */
  private refuseVersion(session: Session, error: TrunklineError): void {
    const isRepeated = this.refusedBy.get(this.address) === error.message;
    this.refusedBy.set(this.address, error.message);
    session.close(error.code, error.message, true);
    if (!this.isRefusedEverywhere) return;
    if (isRepeated) this.waiting.reject(error);
    else this.reportRefusal(error);
  }

  private get isRefusedEverywhere(): boolean {
    return this.refusedBy.size === new Set(this.options.addresses).size;
  }

  private reportRefusal(error: TrunklineError): void {
    const awaited = this.waiting.size > 0;
    this.waiting.reject(error);
    if (!awaited) for (const role of [...this.roles]) role.onRefused?.(error);
  }

  /** @internal Human-readable reason that the transport last gave for a link going down. */
  lastDown = '';

  /** Sends HELLO immediately on the first attempt, and with jittered exponential backoff after failures. */
  private scheduleHello(): void {
    const { clock, timers, random } = this.options.context;
    if (this.failures === 0) {
      this.begin();
      return;
    }
    const max = (this.options.jitter ?? 100) * Math.min(32, 2 ** (this.failures - 1));
    const wait = random.next() * max;
    timers.start(this.helloTimer, wait);
    // Extend the timeout of this connection attempt by the backoff delay. Otherwise the timeout would often expire
    // before HELLO is sent. The extension does not accumulate if the link goes up and down repeatedly.
    if (!this.attemptTimer.active) return;
    timers.start(this.attemptTimer, Math.max(0, this.triedSince + this.attempt + wait - clock.now()));
  }

  private begin(): void {
    if (this.session !== undefined || this.link === undefined || this.state === 'closed') return;
    const { token = '' } = this.options;
    if (typeof token === 'string') this.sendHello(token);
    else if (!this.tokenTimer.active) this.fetch(token);
  }

  /**
   * Calls the token function. HELLO is sent once a token is available, on the link that is up at that time. If the
   * function is slow, it is called again, and the first token to arrive is used.
   */
  private fetch(token: TokenFunction): void {
    this.context.timers.start(this.tokenTimer, TOKEN_TIMEOUT);
    callTokenFunction(token, (result) => this.fetched(result));
  }

  private fetched(result: string | Error): void {
    this.context.timers.stop(this.tokenTimer);
    if (this.session !== undefined || !this.linkUp || this.state === 'closed') return;
    if (typeof result === 'string') {
      this.sendHello(result);
      return;
    }
    this.refusal = `cannot obtain a token: ${result.message}`;
    this.failures++;
    this.scheduleHello();
  }

  private sendHello(token: string): void {
    if (this.link === undefined) return;
    const { context, prove } = this.options;
    const nonce = context.random.bytes(8);
    this.concealedState().token = token;
    const credentials = { token, ...prove?.(this.address, nonce) };
    // Assign the session before sending HELLO, because a simulated link can reply synchronously.
    this.session = new Session(this.link, context, this.events, nonce, credentials, this.previous);
    this.session.hello();
  }

  /** @internal */
  onTimer(timer: Timer): void {
    if (timer === this.waitingTimer) {
      this.reportWaiting();
      return;
    }
    if (timer === this.helloTimer || timer === this.tokenTimer) {
      if (this.linkUp) this.begin();
      return;
    }
    if (this.state !== 'connecting') return;
    if (timer === this.attemptTimer) this.adjustAttempt();
    this.nextAddress();
  }

  private nextAddress(): void {
    const { addresses, context } = this.options;
    context.timers.stop(this.helloTimer);
    context.timers.stop(this.failoverTimer);
    const { session, link } = this;
    this.session = undefined;
    this.link = undefined;
    this.recordProblem();
    this.refusal = '';
    session?.lost('no reply');
    link?.close();
    this.index = this.nextAddressIndex ?? (this.index + 1) % addresses.length;
    this.nextAddressIndex = undefined;
    this.dial();
  }

  private receive(link: Link, batch: Uint8Array): void {
    if (link !== this.link) return;
    this.options.context.flusher.beginStep();
    this.session?.receive(batch);
  }

  private opened(session: Session): void {
    if (this.session !== session) return;
    const tooOld = refuseOlderDispatcher(this.address, session.peerVersion, ownVersion(this.context));
    if (tooOld !== undefined && this.options.seeks !== 'provider') {
      this.refuseVersion(session, tooOld);
      return;
    }
    if (!this.keepsUser(session.user, this.token)) return;
    this.state = 'open';
    this.fastFailovers = 0;
    this.previous = session.nonce;
    this.openedAt = this.options.context.clock.now();
    this.rejectedAt = undefined;
    this.rejectedFor = 0;
    this.attemptFactors = [];
    this.refusedBy.clear();
    this.problems.clear();
    this.refusal = '';
    this.options.context.timers.stop(this.attemptTimer);
    this.options.context.timers.stop(this.waitingTimer);
    this.options.log.info({ address: this.address, peer: session.peer.name }, 'connected');
    for (const role of [...this.roles]) if (session.state === 'open') role.onOpen(session);
    this.waiting.resolve();
  }

  /**
   * Closes the connection if the dispatcher reports another user (PROTOCOL.md §52). A relay carries neither commands nor
   * per-user streams, so its link continues under any name.
   */
  private keepsUser(user: string, token?: string): boolean {
    const error = relaysStreams(this.context) ? undefined : this.checkUser(user, token);
    if (error === undefined) return true;
    const unaware = this.unawareRoles;
    this.hasUserChanged = true;
    void this.close(error);
    for (const role of unaware) role.onFailed?.(error);
    return false;
  }

  /** The clients and providers that would not learn of a failure from their first `ready` call. */
  private get unawareRoles(): Role[] {
    return this.previous !== undefined || this.waiting.size === 0 ? [...this.roles] : [];
  }

  private control(session: Session, type: number, batch: Uint8Array, at: number): void {
    if (type === Type.EXPIRY) {
      this.expires(session, session.decode(payload.expiry, batch, at));
      return;
    }
    if (type === Type.AGAIN && readU32(batch, at + OFFSET.code) === NO_SERVICE) {
      const isStopping = readU53(batch, at + OFFSET.sequence) !== LeaveCause.CUT_OFF;
      for (const index of this.options.addresses.keys()) void this.scout(session, index, isStopping);
      return;
    }
    for (const role of this.roles) if (role.onControl(session, type, batch, at)) return;
    if (type !== Type.RESET) session.countFault('unexpected');
  }

  /**
   * Leaves a dispatcher that is cut off or stopping if the one at an address is not (PROTOCOL.md §23.3 and §23.4). The
   * current address counts too, because it may be a load balancer.
   */
  private async scout(session: Session, index: number, isStopping: boolean): Promise<void> {
    const { dispose: _, ...options } = this.options;
    if (this.scouts[index]?.state === 'connecting') return;
    const addresses = [options.addresses[index]!];
    const scout = new Connection({ ...options, addresses, log: silentLog });
    this.scouts[index] = scout;
    await scout.ready(undefined, SCOUT_TIMEOUT).catch(() => {});
    const takesClients = scout.session?.peerHas('move') || (isStopping && scout.session?.peerHas('leave'));
    void scout.close();
    if (!takesClients || session.state !== 'open') return;
    this.nextAddressIndex ??= index;
    // A stopping dispatcher ends the session itself, once no work is in progress.
    if (isStopping) session.send({ type: Type.AGAIN, code: NO_SERVICE });
    else session.close('SESSION_LOST', 'the node is cut off from its cluster', true);
  }

  private expires(session: Session, expiry: payload.Expiry | undefined): void {
    const { context, token, log } = this.options;
    if (expiry === undefined) return;
    if (expiry.user && !expiry.code) {
      this.keepsUser(expiry.user);
      return;
    }
    if (typeof token !== 'function' || !this.keepsUser(expiry.user ?? '', this.renewal?.sent)) return;
    this.renewal ??= new TokenRenewal(session, this.token, { context, token, log });
    this.renewal.receive(expiry);
  }

  private data(session: Session, batch: Uint8Array, start: number, end: number, count: number): void {
    for (const role of this.roles) if (role.onData(session, batch, start, end, count)) return;
    session.consume(end - start);
  }

  private sessionClosed(session: Session, reason: TrunklineError): void {
    if (this.session !== session || this.state === 'closed') return;
    this.session = undefined;
    this.renewal?.stop();
    this.renewal = undefined;
    const wasOpen = this.state === 'open';
    // Reconnect after a lost session. A rejection by the peer is final unless the peer marks it as retryable.
    const final = !reason.retryable && (wasOpen || !(this.triesAnotherToken(reason) || this.isTolerated(reason)));
    if (wasOpen || final) this.options.log.info({ address: this.address, reason: reason.message }, 'disconnected');
    if (final) {
      const unaware = this.unawareRoles;
      this.finish(reason);
      for (const role of unaware) role.onFailed?.(reason);
      return;
    }
    this.state = 'connecting';
    this.countFailure(wasOpen, reason);
    this.refusal = wasOpen || reason.code === 'SESSION_LOST' ? '' : reason.message;
    if (wasOpen) {
      for (const scout of this.scouts) void scout.close();
      for (const role of [...this.roles]) role.onLost(reason, false);
      if (this.closedBy !== undefined) return;
      this.startAttempt();
      this.options.context.timers.start(this.waitingTimer, WAITING_DELAY);
      const { order, addresses } = this.options;
      if (this.nextAddressIndex !== undefined) {
        this.nextAddress();
        return;
      }
      if (!this.single && (order === 'shuffled' || (order === undefined && session.peerHas('node')))) {
        this.fastFailovers = addresses.length - 2;
        this.nextAddress();
        return;
      }
    } else if (!this.single && this.linkUp) {
      // This peer is reachable but rejected the session, so try the next address.
      this.nextAddress();
      return;
    }
    if (this.linkUp && this.session === undefined) this.scheduleHello();
  }

  /**
   * Whether a rejected HELLO is retried with a new token. Before the first session, a pending `connect` fails at once.
   * Without one, as in React, the token function gets one more call, because its first token may have been cached.
   */
  private triesAnotherToken({ code }: TrunklineError): boolean {
    const { token, context, hasFixedToken = false } = this.options;
    if (code !== 'UNAUTHENTICATED' || typeof token !== 'function') return false;
    const now = context.clock.now();
    const isFirstRejection = this.rejectedAt === undefined;
    this.rejectedFor += Math.min(MAX_REJECTION_INTERVAL, now - (this.rejectedAt ?? now));
    this.rejectedAt = now;
    if (this.previous === undefined) return isFirstRejection && !hasFixedToken && this.waiting.size === 0;
    return this.rejectedFor < REJECTION_PATIENCE;
  }

  private isTolerated(reason: TrunklineError): boolean {
    return reason.code === 'UNAUTHENTICATED' && this.roles.some((role) => role.onUnauthenticated?.(reason));
  }

  /**
   * Updates the reconnect backoff after a session ends. If the peer resets a long-lived session, the client reconnects
   * immediately. Repeated resets increase the delay, which prevents a reconnect loop.
   */
  private countFailure(wasOpen: boolean, reason: TrunklineError): void {
    const steady = wasOpen && this.options.context.clock.now() - this.openedAt >= STABLE_AFTER;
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
    timers.stop(this.failoverTimer);
    timers.stop(this.waitingTimer);
    timers.stop(this.tokenTimer);
    this.renewal?.stop();
    for (const scout of this.scouts) void scout.close();
    this.link?.close();
    this.link = undefined;
    this.session = undefined;
    // Start closing the transport before notifying clients and providers. If their `onLost` callback calls `close`,
    // that call then waits until the transport has closed.
    this.disposed = this.options.dispose?.() ?? Promise.resolve();
    for (const role of [...this.roles]) role.onLost(reason, true);
    this.waiting.reject(reason);
  }

  /**
   * Sends BYE and closes the connection. Resolves when the transport has closed. Never rejects, and may be called in
   * any state.
   */
  close(reason = TrunklineError.ofCall('CLOSED', 'the connection was closed')): Promise<void> {
    if (this.state !== 'closed') {
      const { session } = this;
      this.session = undefined;
      session?.close('CLOSED');
      this.finish(reason);
    }
    return this.disposed;
  }
}
