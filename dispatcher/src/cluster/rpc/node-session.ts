import {
  Connection,
  type ErrorCode,
  type Identity,
  type Session,
  type SessionContext,
  type SessionLimits,
  silentLog,
  Timer,
  type TimerOwner,
  type Transport,
  TrunklineError,
} from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { NodeRoute } from '../ports.js';
import { type QueuedRun, SendQueue } from './send-queue.js';

/** Without a session it is looked so often for a way to the node, ms. */
const LOOK = 100;
/** A node is away when there has been no way to it for so long, or no session by a way that there is, ms. */
const WITHOUT_WAY = 1000;
const WITHOUT_SESSION = 5000;

/** Between nodes the application's message types are those of the cluster (PROTOCOL.md §23.2). */
export const NodeType = { CALL: 128, ANSWER: 129, FAILED: 130, OPEN: 131, BYTES: 132, STOP: 133 } as const;

/** What it takes to reach the other nodes. */
export interface NodeDialling {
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
  /** The session is lost, or there has been none for a while. What waited is dropped. Once until there is one again. */
  onAway(reason: TrunklineError): void;
}

/** What this node says of itself in HELLO, where that is not what it says to everybody. */
export type NodeGreeting = Partial<Identity> & { readonly limits?: Partial<SessionLimits> };

export const awayError = (node: string): TrunklineError =>
  new TrunklineError('DISCONNECTED', `the node ${node} is away`, { retryable: true });

/**
 * A session with another node beside the one for live streams, with credit of its own. It goes the way that works for that one,
 * and is dialled again until it is closed.
 */
export class NodeSession implements TimerOwner {
  session: Session | undefined = undefined;
  isAway = false;
  private connection: Connection | undefined = undefined;
  private way: NodeRoute | undefined = undefined;
  private readonly context: SessionContext;
  private readonly waiting = new SendQueue();
  private readonly timer = new Timer(this);
  private began: number;

  constructor(
    private readonly dialling: NodeDialling,
    readonly node: string,
    private readonly events: NodeSessionEvents,
    { limits, ...identity }: NodeGreeting,
  ) {
    const { context } = dialling.core;
    this.context = {
      ...context,
      identity: { ...context.identity, ...identity },
      // a dispatcher that is silent is not busy
      limits: { ...context.limits, patience: 0, ...limits },
    };
    this.began = context.clock.now();
    context.timers.start(this.timer, 0);
  }

  /** Sends as soon as there is a session with credit. */
  send(run: QueuedRun): void {
    this.waiting.send(this.session, run);
  }

  /** Whether a session is there or may be expected. A node that is back is waited for as at first. */
  expect(): boolean {
    if (this.isAway && this.dialling.routeTo(this.node) !== undefined) {
      this.isAway = false;
      this.began = this.context.clock.now();
    }
    return !this.isAway;
  }

  onTimer(): void {
    const { clock, timers } = this.context;
    timers.start(this.timer, LOOK);
    const way = this.dialling.routeTo(this.node);
    if (way?.address !== this.way?.address || way?.token !== this.way?.token) {
      this.hangUp('CLOSED');
      if (way !== undefined) this.dial(way);
    }
    const patience = way === undefined ? WITHOUT_WAY : WITHOUT_SESSION;
    if (this.session === undefined && clock.now() - this.began >= patience) this.becomeAway(awayError(this.node));
  }

  private dial(way: NodeRoute): void {
    const { context, events } = this;
    const { transport } = this.dialling;
    const connection = new Connection({
      context,
      transport,
      addresses: [way.address],
      token: way.token,
      log: silentLog,
    });
    this.way = way;
    this.connection = connection;
    connection.addRole({
      onOpen: (session) => {
        context.timers.stop(this.timer);
        this.session = session;
        this.isAway = false;
        events.onOpen?.(session);
        this.waiting.drain(session);
      },
      onControl: (session, type, batch, at) => {
        events.onControl?.(session, type, batch, at);
        return true;
      },
      onData: (session, batch, start, end, count) => {
        events.onData(session, batch, start, end, count);
        return true;
      },
      onCredit: (session) => {
        this.waiting.drain(session);
        events.onCredit?.(session);
      },
      onLost: (reason) => {
        if (this.connection !== connection) return;
        // the next process of the node has another token
        this.hangUp('CLOSED');
        context.timers.start(this.timer, LOOK);
        this.becomeAway(reason);
      },
    });
  }

  private becomeAway(reason: TrunklineError): void {
    if (this.isAway) return;
    this.isAway = true;
    this.waiting.drop();
    this.events.onAway(reason);
  }

  private hangUp(code: ErrorCode): void {
    const { connection, session } = this;
    this.connection = undefined;
    this.session = undefined;
    this.way = undefined;
    session?.close(code);
    void connection?.close();
  }

  /** @param code of the BYE */
  close(code: ErrorCode = 'CLOSED'): void {
    this.context.timers.stop(this.timer);
    this.hangUp(code);
    this.waiting.drop();
  }
}
