import { payload, type Session, type SessionContext, Timer, type TimerOwner, Type } from '@trunkline/proto';
import type { Consumer } from './consumers/consumer.js';
import type { CreditSink } from './message.js';
import type { Subscription } from './subscriptions/subscription.js';

/** The subscription or consumer that owns a share of the receive window. */
interface WindowUser {
  readonly code: number;
  readonly request: number;
  readonly subscription: Subscription | Consumer;
}

/**
 * Reports that the handlers of a subscription or consumer are falling behind and hold a large part of the receive
 * window.
 */
export interface SlowEvent {
  /** The slow subscription or consumer. */
  readonly subscription: Subscription | Consumer;
  /** Total size of the messages that are buffered or still being processed, in bytes. */
  readonly heldBytes: number;
}

/** Interval between checks for slow subscriptions while much of the receive window is held, in milliseconds. */
const REVIEW_INTERVAL = 100;
/** Number of consecutive idle checks after which a slow subscription is no longer throttled. */
const IDLE_REVIEWS = 3;
/**
 * While handlers hold more than this fraction of the window, subscriptions that were busy since the last check are
 * throttled.
 */
const SOFT_LIMIT = 1 / 4;
/**
 * Above this fraction of the window, the largest holders are throttled immediately so that they cannot block other
 * subscriptions.
 */
const HARD_LIMIT = 1 / 2;
/**
 * Maximum amount that slow subscriptions may buffer beyond the session's receive window, in multiples of that window.
 * Above this limit, backpressure affects all subscriptions.
 */
const MAX_LENT_WINDOWS = 16;

/**
 * Tracks the part of the session's receive window that one subscription or consumer holds in buffered or unfinished
 * messages. For a slow subscription, the credit is returned to the session early so that other subscriptions continue,
 * and FLOW messages throttle the slow one (PROTOCOL.md §20).
 */
export class WindowShare implements CreditSink {
  /** Size of the buffered and unfinished messages, in bytes. */
  held = 0;
  isSlow = false;
  /** Whether this share is excluded from the window's total, because the subscription is slow or closed. */
  private isExcluded = false;
  /** Whether the `slow` event has been emitted. */
  isReported = false;
  /** Whether the share was empty at some point since the last check. */
  wasIdle = true;
  /** Number of consecutive checks at which the share was empty. */
  idleReviews = 0;
  /** The part of `held` whose credit has already been returned to the session, in bytes. */
  private lent = 0;
  /** Number of bytes that the last FLOW message allowed the dispatcher to send. */
  private allowance = 0;
  private received = 0;

  constructor(
    private readonly window: SharedWindow,
    readonly user: WindowUser,
  ) {}

  /** @param isLent True if another share already holds the credit for the same message. */
  hold(bytes: number, isLent = false): void {
    this.held += bytes;
    if (isLent) {
      this.lent += bytes;
      this.window.lent += bytes;
    }
    if (this.isExcluded) this.lend();
    else this.window.grow(this, bytes);
  }

  /**
   * Releases bytes that the handlers have finished.
   * @param heir Another share that still holds the same message. The credit not yet returned to the session passes to
   * that share.
   */
  consume(bytes: number, heir?: WindowShare): void {
    const back = Math.min(bytes, this.held - this.lent);
    this.held -= bytes;
    this.lent -= bytes - back;
    this.window.lent -= bytes - back;
    if (!this.isExcluded) this.window.held -= bytes;
    if (heir !== undefined) heir.inherit(back);
    else if (back > 0) this.window.session.consume(back);
    if (this.held === 0) this.wasIdle = true;
    if (!this.isSlow) return;
    this.renewAllowance();
    // The handlers may have caught up, so schedule a check.
    if (this.held === 0) this.window.watch();
  }

  private inherit(bytes: number): void {
    const taken = Math.min(bytes, this.lent);
    this.lent -= taken;
    this.window.lent -= taken;
    if (bytes > taken) this.window.session.consume(bytes - taken);
    if (this.isExcluded) this.lend();
  }

  /** Counts a delivered run of `bytes` against the allowance of a throttled subscription. */
  arrived(bytes: number): void {
    if (!this.isSlow) return;
    this.received += bytes;
    this.renewAllowance();
  }

  /** Returns the held credit to the session early, up to the limit for all slow subscriptions. */
  private lend(): void {
    const { window } = this;
    const bytes = Math.min(this.held - this.lent, window.maxLent - window.lent);
    // Do not return credit early if the dispatcher lacks FLOW support, because it would keep sending until the limit is
    // reached.
    if (bytes <= 0 || (this.isSlow && !window.canPause)) return;
    this.lent += bytes;
    window.lent += bytes;
    window.session.consume(bytes);
  }

  throttle(): void {
    this.setExcluded(true);
    this.isSlow = true;
    this.isReported = false;
    this.idleReviews = 0;
    this.window.slowCount++;
    this.allowance = 0;
    this.received = 0;
    // Send FLOW before returning the credit, so that the dispatcher spends the credit on other subscriptions.
    this.sendFlow(false);
    this.lend();
  }

  unthrottle(): void {
    this.isSlow = false;
    this.window.slowCount--;
    this.setExcluded(false);
    this.sendFlow(true);
  }

  private setExcluded(isExcluded: boolean): void {
    if (this.isExcluded === isExcluded) return;
    this.isExcluded = isExcluded;
    this.window.held += isExcluded ? -this.held : this.held;
  }

  /** Renews the allowance once half of it has arrived and the handlers hold at most half of their quota. */
  private renewAllowance(): void {
    const { quota } = this.window;
    if (this.received < this.allowance / 2 || this.held > quota / 2) return;
    this.allowance = quota - this.held;
    this.received = 0;
    this.sendFlow(false);
  }

  private sendFlow(open: boolean): void {
    const { session, canPause } = this.window;
    if (!canPause) return;
    const { allowance: room, held } = this;
    const { request, code } = this.user;
    session.send({ type: Type.FLOW, code }, payload.flow.encode({ request, room, held, open }));
  }

  /**
   * Closes the share. Messages that the handlers have not finished, and may never finish, stop counting against the
   * window.
   */
  close(): void {
    this.window.forget(this);
    if (this.isSlow) this.window.slowCount--;
    this.isSlow = false;
    this.setExcluded(true);
    this.lend();
  }
}

/**
 * A response delivered to several subscriptions of one client. Its credit is returned when all of them have finished.
 */
export class SharedResponse {
  private readonly holders = new Set<WindowShare>();

  /** Adds a share as a holder of the response, and returns the sink that releases the hold. */
  hold(share: WindowShare, bytes: number): CreditSink {
    share.hold(bytes, this.holders.size > 0);
    this.holders.add(share);
    return {
      consume: () => {
        this.holders.delete(share);
        const [heir] = this.holders;
        share.consume(bytes, heir);
      },
    };
  }
}

/** Tracks how subscriptions use a session's receive window, and throttles the slow ones. */
export class SharedWindow implements TimerOwner {
  /** Bytes held by the subscriptions that are not throttled. */
  held = 0;
  /** Bytes held by slow subscriptions whose credit has already been returned to the session. */
  lent = 0;
  slowCount = 0;
  readonly maxLent: number;
  private readonly shares = new Set<WindowShare>();
  private readonly timer = new Timer(this);

  constructor(
    readonly session: Session,
    private readonly context: SessionContext,
    private readonly onSlow: (slow: SlowEvent) => void,
  ) {
    this.maxLent = context.limits.receiveWindow * MAX_LENT_WINDOWS;
  }

  /** Whether the dispatcher supports flow control per request (FLOW). */
  get canPause(): boolean {
    return this.session.peerFeatures.includes('flow');
  }

  /** Number of bytes that one slow subscription may hold. The quotas add up to at most one receive window. */
  get quota(): number {
    return this.context.limits.receiveWindow / Math.max(2, this.slowCount);
  }

  private isMoreThan(part: number): boolean {
    return this.held > this.context.limits.receiveWindow * part;
  }

  grow(share: WindowShare, bytes: number): void {
    // Start tracking a share that was empty until now.
    if (share.held === bytes) this.shares.add(share);
    this.held += bytes;
    if (!this.isMoreThan(SOFT_LIMIT)) return;
    this.watch();
    if (this.isMoreThan(HARD_LIMIT)) this.throttle([...this.shares].filter(({ isSlow }) => !isSlow));
  }

  watch(): void {
    if (!this.timer.active && this.session.state === 'open') this.context.timers.start(this.timer, REVIEW_INTERVAL);
  }

  forget(share: WindowShare): void {
    this.shares.delete(share);
  }

  /**
   * Throttles subscriptions that were busy since the last check, and releases slow subscriptions that have caught up.
   */
  onTimer(): void {
    let isOpen = false;
    const busy: WindowShare[] = [];
    for (const share of this.shares) {
      const isIdle = share.held === 0;
      if (share.isSlow) {
        if (this.reviewSlow(share, isIdle)) isOpen = true;
      } else if (isIdle) this.shares.delete(share);
      else if (!share.wasIdle) busy.push(share);
      share.wasIdle = isIdle;
    }
    if (this.isMoreThan(SOFT_LIMIT)) this.throttle(busy);
    if (isOpen || this.isMoreThan(SOFT_LIMIT)) this.watch();
  }

  /** Checks a throttled share. Returns true if another check is needed. */
  private reviewSlow(share: WindowShare, isIdle: boolean): boolean {
    share.idleReviews = isIdle ? share.idleReviews + 1 : 0;
    if (share.idleReviews >= IDLE_REVIEWS) {
      share.unthrottle();
      return false;
    }
    if (!share.isReported && !share.wasIdle) {
      share.isReported = true;
      this.onSlow({ subscription: share.user.subscription, heldBytes: share.held });
    }
    return isIdle || !share.isReported;
  }

  /** Throttles the largest holders until the remaining subscriptions hold little of the window. */
  private throttle(shares: WindowShare[]): void {
    shares.sort((one, other) => other.held - one.held);
    for (const share of shares) {
      if (!this.isMoreThan(SOFT_LIMIT / 2)) break;
      share.throttle();
    }
    this.watch();
  }

  /** Stops the checks when the session ends. */
  close(): void {
    this.context.timers.stop(this.timer);
    this.shares.clear();
  }
}
