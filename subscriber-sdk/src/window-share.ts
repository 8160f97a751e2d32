import { payload, type Session, type SessionContext, Timer, type TimerOwner, Type } from '@trunkline/proto';
import type { Consumption } from './consumers/consumption.js';
import type { CreditSink } from './message.js';
import type { Subscription } from './subscriptions/subscription.js';

/** Whose messages they are. */
interface WindowUser {
  readonly code: number;
  readonly request: number;
  readonly subscription: Subscription | Consumption;
}

/** The handlers of one subscription or consumption are behind, and hold much of what the dispatcher may send. */
export interface SlowEvent {
  readonly subscription: Subscription | Consumption;
  /** Bytes of the messages that wait for its handlers, or that they are not done with. */
  readonly heldBytes: number;
}

/** How often it is looked who holds the window, while much of it is held, ms. */
const REVIEW = 100;
/** Handlers keep up again when they had nothing to do in so many reviews one after the other. */
const IDLE_REVIEWS = 3;
/** While handlers hold more than this part of the window, those that have held something since the last review are slow. */
const MUCH = 1 / 4;
/** Beyond this part those that hold most are slow at once: nobody else should have to wait. */
const TOO_MUCH = 1 / 2;
/** The handlers of slow subscriptions may hold so many windows beside the session's own. Beyond that all others wait, too. */
const MAX_LENT_WINDOWS = 16;

/**
 * What the handlers of one subscription or consumption hold of its session's window: messages that wait for them, or that
 * they are not done with. While they are slow, their bytes are given back to the session all the same, so that all others
 * go on, and the dispatcher is told how much more they take (PROTOCOL.md §20).
 */
export class WindowShare implements CreditSink {
  /** Bytes. */
  held = 0;
  isSlow = false;
  /** Whether `held` is no part of what all the others hold: it is slow, or over. */
  private isApart = false;
  /** Whether the user was told that it is slow. */
  isNoticed = false;
  /** Whether nothing was held at some time since the last review. */
  wasIdle = true;
  /** Reviews one after the other in which nothing was held. */
  idleReviews = 0;
  /** The part of `held` whose bytes the session has back already. */
  private lent = 0;
  /** What the dispatcher was last told that it may send, and what has come since, bytes. */
  private room = 0;
  private received = 0;

  constructor(
    private readonly window: SharedWindow,
    readonly user: WindowUser,
  ) {}

  /** @param isLent another share has the bytes of the same message */
  hold(bytes: number, isLent = false): void {
    this.held += bytes;
    if (isLent) {
      this.lent += bytes;
      this.window.lent += bytes;
    }
    if (this.isApart) this.lend();
    else this.window.grow(this, bytes);
  }

  /**
   * The handlers are done with so many bytes.
   * @param heir holds the same message: what of its bytes the session has not got back becomes a part of that share
   */
  consume(bytes: number, heir?: WindowShare): void {
    const back = Math.min(bytes, this.held - this.lent);
    this.held -= bytes;
    this.lent -= bytes - back;
    this.window.lent -= bytes - back;
    if (!this.isApart) this.window.held -= bytes;
    if (heir !== undefined) heir.inherit(back);
    else if (back > 0) this.window.session.consume(back);
    if (this.held === 0) this.wasIdle = true;
    if (!this.isSlow) return;
    this.ask();
    // it may keep up again
    if (this.held === 0) this.window.watch();
  }

  private inherit(bytes: number): void {
    const taken = Math.min(bytes, this.lent);
    this.lent -= taken;
    this.window.lent -= taken;
    if (bytes > taken) this.window.session.consume(bytes - taken);
    if (this.isApart) this.lend();
  }

  /** A run of so many bytes has come, and was handed over. */
  arrived(bytes: number): void {
    if (!this.isSlow) return;
    this.received += bytes;
    this.ask();
  }

  /** Gives the session back what the handlers hold, as far as the bound of all slow ones allows. */
  private lend(): void {
    const { window } = this;
    const bytes = Math.min(this.held - this.lent, window.maxLent - window.lent);
    // a dispatcher that cannot be told to send less would go on until the bound
    if (bytes <= 0 || (this.isSlow && !window.canPause)) return;
    this.lent += bytes;
    window.lent += bytes;
    window.session.consume(bytes);
  }

  slowDown(): void {
    this.setApart(true);
    this.isSlow = true;
    this.isNoticed = false;
    this.idleReviews = 0;
    this.window.slowCount++;
    this.room = 0;
    this.received = 0;
    // FLOW goes first: the credit that comes back is for the others
    this.tell(false);
    this.lend();
  }

  speedUp(): void {
    this.isSlow = false;
    this.window.slowCount--;
    this.setApart(false);
    this.tell(true);
  }

  private setApart(isApart: boolean): void {
    if (this.isApart === isApart) return;
    this.isApart = isApart;
    this.window.held += isApart ? -this.held : this.held;
  }

  /** Lets the dispatcher send more, once half of what it may send has come and the handlers are done with enough. */
  private ask(): void {
    const { quota } = this.window;
    if (this.received < this.room / 2 || this.held > quota / 2) return;
    this.room = quota - this.held;
    this.received = 0;
    this.tell(false);
  }

  private tell(open: boolean): void {
    const { session, canPause } = this.window;
    if (!canPause) return;
    const { room, held } = this;
    const { request, code } = this.user;
    session.send({ type: Type.FLOW, code }, payload.flow.encode({ request, room, held, open }));
  }

  /** Nothing more comes. What the handlers are not done with, and may never be, is no part of the window any more. */
  close(): void {
    this.window.forget(this);
    if (this.isSlow) this.window.slowCount--;
    this.isSlow = false;
    this.setApart(true);
    this.lend();
  }
}

/** A response that several subscriptions of a client get. The session has its bytes back when all of them are done. */
export class SharedResponse {
  private readonly holders = new Set<WindowShare>();

  /** Returns whom a holder's message tells that its handlers are done. */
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

/** The window of one session, and who holds it. */
export class SharedWindow implements TimerOwner {
  /** Bytes that the handlers of those hold that are not slow. */
  held = 0;
  /** Bytes that slow ones hold and that the session has back. */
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

  /** Whether the dispatcher can be told how much to send for one request. */
  get canPause(): boolean {
    return this.session.peerFeatures.includes('flow');
  }

  /** Bytes that one slow subscription may hold: together they may hold as much as the window. */
  get quota(): number {
    return this.context.limits.receiveWindow / Math.max(2, this.slowCount);
  }

  private isMoreThan(part: number): boolean {
    return this.held > this.context.limits.receiveWindow * part;
  }

  grow(share: WindowShare, bytes: number): void {
    // the first bytes since it was idle
    if (share.held === bytes) this.shares.add(share);
    this.held += bytes;
    if (!this.isMoreThan(MUCH)) return;
    this.watch();
    if (this.isMoreThan(TOO_MUCH)) this.slowDown([...this.shares].filter(({ isSlow }) => !isSlow));
  }

  watch(): void {
    if (!this.timer.active && this.session.state === 'open') this.context.timers.start(this.timer, REVIEW);
  }

  forget(share: WindowShare): void {
    this.shares.delete(share);
  }

  /** Looks who has held bytes since the last review, and who of the slow ones keeps up again. */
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
    if (this.isMoreThan(MUCH)) this.slowDown(busy);
    if (isOpen || this.isMoreThan(MUCH)) this.watch();
  }

  /** Returns whether the next review may change something. */
  private reviewSlow(share: WindowShare, isIdle: boolean): boolean {
    share.idleReviews = isIdle ? share.idleReviews + 1 : 0;
    if (share.idleReviews >= IDLE_REVIEWS) {
      share.speedUp();
      return false;
    }
    if (!share.isNoticed && !share.wasIdle) {
      share.isNoticed = true;
      this.onSlow({ subscription: share.user.subscription, heldBytes: share.held });
    }
    return isIdle || !share.isNoticed;
  }

  /** Those that hold most are slow, until the others hold little. */
  private slowDown(shares: WindowShare[]): void {
    shares.sort((one, other) => other.held - one.held);
    for (const share of shares) {
      if (!this.isMoreThan(MUCH / 2)) break;
      share.slowDown();
    }
    this.watch();
  }

  /** The session is over. */
  close(): void {
    this.context.timers.stop(this.timer);
    this.shares.clear();
  }
}
