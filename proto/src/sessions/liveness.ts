import type { Link } from '../ports.js';
import { Timer, type TimerOwner } from '../timers.js';
import type { SessionContext } from './session-types.js';

/**
 * Lower limit on a peer's announced `heartbeat_ms`, in milliseconds. More frequent liveness checks would be too
 * expensive.
 */
const MIN_HEARTBEAT = 10;
const MAX_LIVENESS = 2 ** 30;
/**
 * Fraction of the heartbeat timeout. If the timeout check runs late by more than this fraction, this process was
 * probably paused and has unread input, so the peer's timeout is extended by the same fraction.
 */
const LATE = 1 / 3;
/** Slowest transfer rate assumed when the heartbeat timeout is extended for a large batch, in bytes per millisecond. */
const MIN_SPEED = 256;
/** Fraction of the `patience` timeout after which other peers stop waiting for work held by an unresponsive peer. */
const OTHERS_WAIT = 1 / 3;

interface LivenessOwner {
  readonly link: Link;
  /** Time at which the last batch was received. */
  readonly lastReceived: number;
  readonly busy: boolean;
  /**
   * Called when the peer has missed its heartbeats, but is still connected and its `patience` timeout has not expired.
   */
  becomeBusy(): void;
  /** Called when the peer has timed out. */
  giveUp(reason: string): void;
}

/** Detects when a session's peer stops sending heartbeats. */
export class Liveness implements TimerOwner {
  /** Time that the peer may stay silent before it counts as unresponsive, in milliseconds. */
  allowed = 0;
  /**
   * Extra time added to the heartbeat timeout after the peer announces a large batch, in milliseconds. It applies until
   * the next batch arrives.
   */
  private announced = 0;
  private announcedAt = 0;
  /**
   * Whether the unresponsive peer's process is active in another session. If so, this session is probably dead and gets
   * no further grace period.
   */
  private doubted = false;
  private readonly timer = new Timer(this);

  constructor(
    private readonly session: LivenessOwner,
    private readonly context: SessionContext,
  ) {}

  begin(heartbeatMs: number): void {
    const { timers, limits } = this.context;
    this.allowed = Math.min(MAX_LIVENESS, Math.max(MIN_HEARTBEAT, heartbeatMs) * limits.livenessFactor);
    timers.start(this.timer, this.allowed);
  }

  end(): void {
    this.context.timers.stop(this.timer);
  }

  /** Extends the timeout for a large batch that the peer has announced, because no heartbeat can overtake the batch. */
  expect(bytes: number): void {
    this.announced = bytes / MIN_SPEED;
    this.announcedAt = this.session.lastReceived;
  }

  onTimer(): void {
    const { session, timer } = this;
    const { timers, clock, limits } = this.context;
    const { lastReceived, link } = session;
    const now = clock.now();
    const waits = this.announcedAt === lastReceived && link.partSilence === undefined;
    const allowed = this.allowed + (waits ? this.announced : 0);
    const { patience = 0 } = limits;
    const silence = Math.min(now - lastReceived, link.partSilence?.() ?? Number.POSITIVE_INFINITY);
    if (silence < allowed) {
      timers.start(timer, allowed - silence);
    } else if (now - timer.deadline > allowed * LATE) {
      timers.start(timer, allowed * LATE);
    } else if (silence < patience && !this.doubted) {
      timers.start(timer, patience - silence);
      session.becomeBusy();
    } else {
      session.giveUp(`peer timed out after ${Math.round(silence)} ms`);
    }
  }

  /** Restarts the heartbeat timeout when an unresponsive peer responds again. */
  received(): void {
    this.doubted = false;
    this.context.timers.start(this.timer, this.allowed);
  }

  /**
   * Shortens the timeout of an unresponsive peer whose process is active in another session. Since the process is
   * running, this connection is probably dead.
   */
  doubt(): void {
    if (!this.session.busy || this.doubted) return;
    this.doubted = true;
    this.context.timers.start(this.timer, this.allowed * LATE);
  }

  /** Time left until other peers stop waiting for the work that this unresponsive peer holds, in milliseconds. */
  get othersWait(): number {
    const { clock, limits } = this.context;
    return Math.max(1, (limits.patience ?? 0) * OTHERS_WAIT - (clock.now() - this.session.lastReceived));
  }

  /**
   * Maximum time for which other peers wait for a peer that sends heartbeats but makes no progress, in milliseconds.
   */
  get longestWait(): number {
    return Math.max(this.allowed, (this.context.limits.patience ?? 0) * OTHERS_WAIT);
  }
}
