import type { Link } from '../ports.js';
import { Timer, type TimerOwner } from '../timers.js';
import type { SessionContext } from './session-types.js';

/**
 * A peer that announces a shorter `heartbeat_ms`, ms, is measured by this one: looking for it more often costs too
 * much.
 */
const MIN_HEARTBEAT = 10;
const MAX_LIVENESS = 2 ** 30;
/**
 * A look at the peer's silence that is so late shows that this process stood still, as a part of the silence that is
 * allowed. What came meanwhile is still to be read, so the peer has this time again.
 */
const LATE = 1 / 3;
/** So many bytes of an announced batch come in a millisecond at least. */
const MIN_SPEED = 256;
/** Others wait for a busy peer for this part of the time that it has. */
const OTHERS_WAIT = 1 / 3;

interface LivenessOwner {
  readonly link: Link;
  /** When a batch was last received. */
  readonly lastReceived: number;
  readonly busy: boolean;
  /** The peer is silent for longer than it announced, and has more time, as its connection stands. */
  becomeBusy(): void;
  /** The peer is silent for too long. */
  giveUp(reason: string): void;
}

/** Watches over the silence of a session's peer. */
export class Liveness implements TimerOwner {
  /** Silence that is allowed, ms. */
  allowed = 0;
  /** How much longer it may be, ms, while a long batch is on its way: as long as nothing came since `announcedAt`. */
  private announced = 0;
  private announcedAt = 0;
  /** The peer's process speaks in another session, so that this one need not be waited for. */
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

  /** The peer said how long the next batch is: nothing is heard of it until then. */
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
      session.giveUp(`peer not heard for ${Math.round(silence)} ms`);
    }
  }

  /** A busy peer was heard. */
  received(): void {
    this.doubted = false;
    this.context.timers.start(this.timer, this.allowed);
  }

  /**
   * The process of a busy peer is heard in another session: it is not busy, so the connection of this one is dead unless
   * something comes of it at once.
   */
  doubt(): void {
    if (!this.session.busy || this.doubted) return;
    this.doubted = true;
    this.context.timers.start(this.timer, this.allowed * LATE);
  }

  /** How much longer others wait for what only this peer can do, while it is busy, ms. */
  get othersWait(): number {
    const { clock, limits } = this.context;
    return Math.max(1, (limits.patience ?? 0) * OTHERS_WAIT - (clock.now() - this.session.lastReceived));
  }

  /** How long others wait for a peer that is heard and does nothing for them, ms. */
  get longestWait(): number {
    return Math.max(this.allowed, (this.context.limits.patience ?? 0) * OTHERS_WAIT);
  }
}
