import { Fifo, Timer, type TimerOwner } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import { NO_PLACE, type Upstream } from './upstream.js';

/** Withdrawn requests are removed from the queue when there are at least so many. */
const SWEEP_FROM = 64;

/**
 * A provider may have so many unanswered requests at first, and never fewer. Fast answers raise the allowance up to
 * `requestWindow`, and slow ones lower it, so a slow provider does not get a long queue.
 */
const FIRST_ALLOWANCE = 64;
/** An answer within this part of `resendAfter` is fast and adds one to the allowance. */
const FAST = 1 / 8;
/** An answer after this part of `resendAfter` is slow and takes one from the allowance. */
const SLOW = 1 / 2;
/** A request may hang that has no answer for so many times `resendAfter`. */
const OVERDUE = 2;
/** What such a request adds to the allowance: with 1 thousands that hang would hold up the others for minutes. */
const MORE = 2;

/**
 * Limits the unanswered requests of one provider to `requestWindow`; the others wait for their turn (rule 4). A request
 * that is sent again for want of an answer keeps its place in the window while its turn at the provider may still come. One
 * that hangs gives it back after `resendCap`, and no earlier than others wait for a busy peer, so that handlers which never end stop nobody else.
 */
export class Pacer {
  /** Set while the upstreams of a provider that went down are closed: no request is sent meanwhile. */
  paused = false;
  /** Requests that have had no answer for so long that they gave their place back. */
  readonly hanging = new Set<Upstream>();
  /** Set for another dispatcher, which does this itself: what waits for its providers must not hold up the rest. */
  unlimited = false;
  private readonly waiting = new Fifo<Upstream>();
  private inWindow = 0;
  private allowance = FIRST_ALLOWANCE;
  /** When a request was last answered, and when the newest of those that were answered was asked, ms. */
  private lastAnswer = 0;
  private newestAnswered = 0;
  /** Number of waiting requests that were closed. Some of them may have left the queue since. */
  private withdrawn = 0;

  constructor(private readonly core: Core) {}

  /** Number of requests that wait for their turn, withdrawn ones included. */
  get size(): number {
    return this.waiting.size;
  }

  get unanswered(): number {
    return this.inWindow + this.hanging.size;
  }

  add(upstream: Upstream): void {
    if (!upstream.queued) {
      upstream.queued = true;
      this.waiting.push(upstream);
    }
    this.advance();
  }

  /** A waiting request was closed. Closed requests must not pile up behind a provider that answers nothing. */
  withdraw(): void {
    this.withdrawn++;
    if (this.withdrawn < SWEEP_FROM || this.withdrawn * 2 < this.waiting.size) return;
    this.withdrawn = 0;
    this.waiting.retain(({ state }) => state !== 'closed');
  }

  /** A request is answered at `now`: how long that took adjusts the allowance. */
  measure({ askedAt, stream }: Upstream, now: number): void {
    const { resendAfter, requestWindow } = stream.service.definition;
    const wait = now - askedAt;
    this.lastAnswer = now;
    if (askedAt > this.newestAnswered) this.newestAnswered = askedAt;
    if (wait < resendAfter * FAST) {
      if (this.allowance < requestWindow) this.allowance++;
    } else if (wait > resendAfter * SLOW && this.allowance > FIRST_ALLOWANCE) {
      this.allowance--;
    }
  }

  /**
   * A request is about to be sent again. It hangs if later ones were answered before it, or none since it was last sent.
   * Otherwise the provider is slow, and must not get a longer queue.
   */
  review(upstream: Upstream, now: number): void {
    const { askedAt, lastActivity, provider, stream } = upstream;
    const turnMayCome = this.lastAnswer >= lastActivity && this.newestAnswered <= askedAt;
    if (turnMayCome || this.hanging.has(upstream)) return;
    const { resendAfter, resendCap, requestWindow } = stream.service.definition;
    if (now - askedAt >= Math.max(resendCap, provider.session!.liveness.longestWait)) {
      if (this.hanging.size === 0) {
        const what = { provider: provider.label, code: stream.code };
        this.core.log.warn(
          what,
          'a request has no answer for long: others take its turn; trunkline providers names it',
        );
      }
      this.hanging.add(upstream);
      this.inWindow--;
      this.core.counters.hanging++;
    } else if (now - askedAt > resendAfter * OVERDUE) {
      this.allowance = Math.max(this.allowance, Math.min(requestWindow, this.allowance + MORE));
    }
    this.advance();
  }

  /** The provider goes on after a silence: it may be at work on what it was asked before. */
  providerResumed(): void {
    this.lastAnswer = Math.ceil(this.core.now());
    this.advance();
  }

  /** A request was answered, refused or closed. */
  leave(upstream: Upstream): void {
    upstream.askedAt = NO_PLACE;
    if (!this.hanging.delete(upstream)) this.inWindow--;
    this.advance();
  }

  /** Sends what waits, as far as the window has room. */
  advance(): void {
    if (this.paused) return;
    for (let next = this.waiting.peek(); next !== undefined; next = this.waiting.peek()) {
      if (next.state === 'queued') {
        const { requestWindow } = next.stream.service.definition;
        if (!this.unlimited && this.inWindow >= Math.min(requestWindow, this.allowance)) return;
        next.askedAt = this.core.roughNow();
        this.inWindow++;
      }
      this.waiting.shift();
      next.queued = false;
      if (next.state === 'queued') next.request();
    }
  }
}

/** Probes that one provider gets at a time. */
const BURST = 256;
/** Time between two bursts of probes, ms. */
const PAUSE = 5;

/**
 * Sends the probes for one provider in bursts with pauses, so that 100,000 silent streams do not stall live traffic
 * (rule 5).
 */
export class Prober implements TimerOwner {
  private readonly waiting = new Fifo<Upstream>();
  private sent = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  add(upstream: Upstream): void {
    if (upstream.probing) return;
    upstream.probing = true;
    this.waiting.push(upstream);
    this.advance();
  }

  private advance(): void {
    for (let next = this.waiting.peek(); next !== undefined && this.sent < BURST; next = this.waiting.peek()) {
      this.waiting.shift();
      next.probing = false;
      if (next.state !== 'live' && next.state !== 'stale') continue;
      this.sent++;
      next.probe();
    }
    if (this.sent > 0 && !this.timer.active) this.core.context.timers.start(this.timer, PAUSE);
  }

  onTimer(): void {
    this.sent = 0;
    this.advance();
  }

  /** Forgets all waiting probes, as the provider is gone. */
  close(): void {
    this.waiting.retain(() => false);
    this.sent = 0;
    this.core.context.timers.stop(this.timer);
  }
}
