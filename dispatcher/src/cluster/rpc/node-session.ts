import {
  type Connection,
  type ErrorCode,
  type Identity,
  OFFSET,
  readU53,
  type Session,
  type SessionContext,
  type SessionLimits,
  Timer,
  type TimerOwner,
  type Transport,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { describeNode } from '../../routing/queue-homes.js';
import type { NodeRoute } from '../ports.js';
import { NodeDialer } from './node-dialer.js';
import { type QueuedRun, SendQueue } from './send-queue.js';

/** Interval for polling the route to the node while there is no session, in ms. */
const ROUTE_POLL_MS = 100;
/** Interval at which a session through NATS checks whether the direct address works again, in ms. */
const DETOUR_POLL_MS = 1000;
/**
 * Timeouts after which another node is considered unavailable, in ms. The first applies while the node has no known
 * address, and the second while a session is being opened.
 */
const NO_ROUTE_TIMEOUT_MS = 1000;
const NO_SESSION_TIMEOUT_MS = 5000;
/** The `sequence` of the MARK that measures the round trip of a new session. */
const FIRST_MARK = Number.MAX_SAFE_INTEGER;

/** Message types between nodes. They reuse the range of application-defined types (PROTOCOL.md §23.2). */
export const NodeType = {
  CALL: 128,
  ANSWER: 129,
  FAILED: 130,
  OPEN: 131,
  BYTES: 132,
  STOP: 133,
  ACCESS: 134,
  MOVE: 135,
  QUEUE: 136,
} as const;

/** Dependencies for connecting to other nodes. */
export interface NodeNetwork {
  readonly core: Core;
  readonly transport: Transport;
  /** Name of this node. */
  readonly self: string;
  routeTo(node: string): NodeRoute | undefined;
}

export interface NodeSessionEvents {
  onOpen?(session: Session): void;
  onControl?(session: Session, type: number, batch: Uint8Array, at: number): void;
  onData(session: Session, batch: Uint8Array, start: number, end: number, count: number): void;
  onCredit?(session: Session): void;
  /** Called once per outage, when the session is lost or cannot be opened in time. Buffered messages are dropped. */
  onUnavailable(reason: TrunklineError): void;
  /** Called when the session cannot be opened in time. Returns true to restart the timeout. */
  keepsWaiting?(): boolean;
  /** Called when the session is lost. Returns true to wait for the next one as for the first, without an outage. */
  startsOver?(reason: TrunklineError): boolean;
  /** Called every second while the session runs through NATS although the node's direct address works. */
  onDirectRoute?(): void;
  /** If this is set, each new session begins with a MARK, and reports the time of its answer in ms. */
  readonly onRoundTrip?: ((ms: number) => void) | undefined;
}

/** Overrides for the identity and limits that this node sends in HELLO. */
export type NodeGreeting = Partial<Identity> & {
  readonly limits?: Partial<SessionLimits>;
  readonly forwardsPost?: boolean;
  readonly callsNode?: boolean;
};

export const unavailableError = (node: string): TrunklineError =>
  new TrunklineError('DISCONNECTED', `${describeNode(node)} is unavailable`, { retryable: true });

/**
 * An additional session with another node, with separate credit from the session for live streams. Connects over the
 * route that the node's link chooses, and reconnects until closed.
 */
export class NodeSession implements TimerOwner {
  session: Session | undefined = undefined;
  isUnavailable = false;
  private connection: Connection | undefined = undefined;
  private route: NodeRoute | undefined = undefined;
  private readonly context: SessionContext;
  private readonly dialer: NodeDialer;
  private readonly waiting = new SendQueue();
  private readonly timer = new Timer(this);
  private began: number;

  constructor(
    private readonly network: NodeNetwork,
    readonly node: string,
    public events: NodeSessionEvents,
    { limits, forwardsPost = false, callsNode = false, ...identity }: NodeGreeting,
  ) {
    const { context } = network.core;
    this.context = {
      ...context,
      forwardsPost,
      callsNode,
      identity: { ...context.identity, ...identity },
      // Close the session as soon as the node stops responding, without the extra time that a busy client gets.
      limits: { ...context.limits, patience: 0, ...limits },
    };
    this.dialer = new NodeDialer(this.context, network.transport, (connection, route) => this.adopt(connection, route));
    this.began = context.clock.now();
    this.onTimer();
  }

  /** Whether the session is open, and leads to the process that now has the node's name or role. */
  get isCurrent(): boolean {
    return this.session?.state === 'open' && this.hasRoute(this.network.routeTo(this.node));
  }

  private hasRoute(route: NodeRoute | undefined): boolean {
    return route !== undefined && route.token === this.route?.token && this.hasAddress(route);
  }

  /** An open direct session is kept while new ones use NATS, which may be down. */
  private hasAddress({ address, bypasses = address }: NodeRoute): boolean {
    return this.route?.address === address || this.route?.address === bypasses;
  }

  /** Whether the session runs through NATS although the node's direct address works. */
  get hasBetterRoute(): boolean {
    const route = this.route?.isDetour ? this.network.routeTo(this.node) : undefined;
    return route?.isPreferred === true && route.token === this.route!.token;
  }

  /** Sends the messages as soon as the session is open and has credit. */
  send(run: QueuedRun): void {
    this.waiting.send(this.session, run);
  }

  /**
   * Whether a session with the other node is open or expected soon. If an unavailable node has become reachable again,
   * also restarts the connect timeout.
   */
  expect(): boolean {
    if (this.isUnavailable && this.network.routeTo(this.node) !== undefined) {
      this.isUnavailable = false;
      this.began = this.context.clock.now();
    }
    return !this.isUnavailable;
  }

  /**
   * Replaces the session if the route to the node has changed. Whatever is buffered or in flight is lost.
   * @param code The error code to send in BYE.
   */
  followRoute(code: ErrorCode = 'CLOSED'): void {
    const route = this.session && this.network.routeTo(this.node);
    if (route === undefined || this.hasAddress(route)) return;
    this.disconnect(code);
    this.waiting.drop();
    this.began = this.context.clock.now();
    this.onTimer();
  }

  onTimer(): void {
    const { clock, timers } = this.context;
    timers.start(this.timer, this.session === undefined ? ROUTE_POLL_MS : DETOUR_POLL_MS);
    if (this.session !== undefined) {
      if (this.hasBetterRoute) this.events.onDirectRoute?.();
      return;
    }
    this.dialer.checkTimeouts();
    const route = this.network.routeTo(this.node);
    this.dialer.dial(route);
    const patience = route === undefined ? NO_ROUTE_TIMEOUT_MS : NO_SESSION_TIMEOUT_MS;
    if (this.isUnavailable || clock.now() - this.began < patience) return;
    if (this.events.keepsWaiting?.()) this.began = clock.now();
    else this.markUnavailable(unavailableError(this.node));
  }

  private adopt(connection: Connection, route: NodeRoute): void {
    if (connection.closedBy !== undefined) {
      this.lost(connection.closedBy);
      return;
    }
    this.route = route;
    this.connection = connection;
    const { onRoundTrip } = this.events;
    const openedAt = this.context.clock.now();
    connection.addRole({
      onOpen: (session) => {
        if (!route.isDetour) this.context.timers.stop(this.timer);
        this.session = session;
        this.isUnavailable = false;
        if (onRoundTrip !== undefined) {
          session.send({ type: Type.MARK, sequence: FIRST_MARK });
          // In one batch with the first body, it would be answered only after that has arrived.
          session.flush();
        }
        this.events.onOpen?.(session);
        this.waiting.drain(session);
      },
      onControl: (session, type, batch, at) => {
        const isFirstMark = type === Type.MARKED && readU53(batch, at + OFFSET.sequence) === FIRST_MARK;
        if (isFirstMark) onRoundTrip?.(this.context.clock.now() - openedAt);
        else this.events.onControl?.(session, type, batch, at);
        return true;
      },
      onData: (session, batch, start, end, count) => {
        this.events.onData(session, batch, start, end, count);
        return true;
      },
      onCredit: (session) => {
        this.waiting.drain(session);
        this.events.onCredit?.(session);
      },
      onLost: (reason) => {
        if (this.connection === connection) this.lost(reason);
      },
    });
  }

  private lost(reason: TrunklineError): void {
    const { clock, timers } = this.context;
    // Stop the connection's automatic reconnects, which would reuse the old token. A node that has restarted has a new
    // token.
    this.disconnect('CLOSED');
    timers.start(this.timer, ROUTE_POLL_MS);
    if (this.events.startsOver?.(reason)) {
      this.waiting.drop();
      this.began = clock.now();
    } else this.markUnavailable(reason);
  }

  private markUnavailable(reason: TrunklineError): void {
    if (this.isUnavailable) return;
    this.isUnavailable = true;
    this.waiting.drop();
    this.events.onUnavailable(reason);
  }

  private disconnect(code: ErrorCode): void {
    const { connection, session } = this;
    this.connection = undefined;
    this.session = undefined;
    this.route = undefined;
    session?.close(code);
    void connection?.close();
  }

  /** @param code The error code to send in BYE. */
  close(code: ErrorCode = 'CLOSED'): void {
    this.context.timers.stop(this.timer);
    this.dialer.close();
    this.disconnect(code);
    this.waiting.drop();
  }
}
