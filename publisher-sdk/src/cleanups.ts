import { type Log, Timer, type Timers } from '@trunkline/proto';
import type { ProviderSubscription } from './provider-subscription.js';

/** Time for which a new handler waits for an old one that may never settle its promise, in milliseconds. */
const CLEANUP_TIMEOUT = 5000;
const OVERDUE = 'the previous handler of the request has not stopped yet';

/** The handlers of one request. */
interface Handover {
  /** Subscriptions that have ended, and whose handler or cleanup still runs. */
  readonly stopping: Set<ProviderSubscription>;
  /** Subscriptions whose handler has not been called yet. */
  readonly waiting: Set<ProviderSubscription>;
  /** Whether a caller has given up on a waiting subscription, so that no generator is waited for beyond the timeout. */
  hasOutlasted: boolean;
  readonly timer: Timer;
  readonly timers: Timers;
}

/** Delays a request's new handler until the old one has finished, so that its cleanup cannot undo the new setup. */
export class Cleanups {
  private readonly handovers = new Map<string, Handover>();

  private isClosed = false;

  constructor(private readonly log: Log) {}

  private of(subscription: ProviderSubscription): Handover | undefined {
    return this.handovers.size === 0 ? undefined : this.handovers.get(subscription.identity);
  }

  /** Calls a subscription's handler now, or when the earlier handlers of its request have finished. */
  start(subscription: ProviderSubscription): void {
    const handover = this.of(subscription);
    if (handover === undefined) subscription.start();
    else {
      handover.waiting.add(subscription);
      if (!handover.timer.active) this.reportOverdue(subscription);
    }
  }

  /** Records that a subscription has ended while its handler or cleanup still runs. */
  stopping(subscription: ProviderSubscription, timers: Timers): void {
    if (this.isClosed) return;
    const { identity } = subscription;
    const handover = this.handovers.get(identity) ?? {
      stopping: new Set(),
      waiting: new Set(),
      hasOutlasted: false,
      timer: new Timer({ onTimer: () => this.timedOut(identity) }),
      timers,
    };
    this.handovers.set(identity, handover);
    handover.stopping.add(subscription);
    handover.timers.start(handover.timer, CLEANUP_TIMEOUT);
  }

  /** Records that a subscription has ended, and that nothing of its handler runs. */
  stopped(subscription: ProviderSubscription): void {
    const handover = this.of(subscription);
    if (handover === undefined) return;
    if (handover.waiting.delete(subscription) && subscription.isDetached) handover.hasOutlasted = true;
    handover.stopping.delete(subscription);
    if (handover.hasOutlasted && !handover.timer.active) handover.stopping.clear();
    if (handover.stopping.size === 0) this.release(subscription.identity, handover);
  }

  /** A generator is waited for without a limit, because its `finally` block is still to run, unless it blocks calls. */
  private timedOut(identity: string): void {
    const handover = this.handovers.get(identity)!;
    const { stopping, waiting, hasOutlasted } = handover;
    for (const subscription of stopping) if (hasOutlasted || !subscription.isGenerator) stopping.delete(subscription);
    for (const subscription of waiting) {
      if (stopping.size > 0) this.reportOverdue(subscription);
      else this.log.warn({ service: subscription.code }, `${OVERDUE}; starting the new one anyway`);
    }
    if (stopping.size === 0) this.release(identity, handover);
  }

  private reportOverdue(subscription: ProviderSubscription): void {
    this.log.warn({ service: subscription.code }, `${OVERDUE}: pass subscription.signal to what the generator awaits`);
    subscription.stale(OVERDUE);
  }

  private release(identity: string, { waiting, timer, timers }: Handover): void {
    this.handovers.delete(identity);
    const wasOverdue = !timer.active;
    timers.stop(timer);
    for (const subscription of waiting) {
      if (wasOverdue && subscription.accepted) subscription.live();
      if (!subscription.over) subscription.start();
    }
  }

  close(): void {
    this.isClosed = true;
    for (const { timer, timers } of this.handovers.values()) timers.stop(timer);
    this.handovers.clear();
  }
}
