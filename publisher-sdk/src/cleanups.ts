import { type Log, Timer, type Timers } from '@trunkline/proto';
import type { ProviderSubscription } from './provider-subscription.js';

/** Time after the end of a subscription for which the request's next handler waits for its handler, in milliseconds. */
const RESTART_TIMEOUT = 4000;
const CLOSE_TIMEOUT = 5000;
const OVERDUE =
  'the previous handler of the request has not stopped yet; starting the new one anyway, although a late cleanup ' +
  'can undo its setup: pass subscription.signal to everything that the handler awaits';

/** The handlers of one request. */
interface Handover {
  /** Subscriptions that have ended, and whose handler or cleanup still runs. */
  readonly stopping: Set<ProviderSubscription>;
  /** Subscriptions whose handler has not been called yet. */
  readonly waiting: Set<ProviderSubscription>;
  readonly timer: Timer;
  readonly timers: Timers;
}

/** Delays a request's new handler until the old one has finished, so that its cleanup cannot undo the new setup. */
export class Cleanups {
  private readonly handovers = new Map<string, Handover>();
  private isClosed = false;
  /** Set while `drained` waits. */
  private draining: { readonly pending: Set<ProviderSubscription>; done(): void } | undefined = undefined;

  constructor(private readonly log: Log) {}

  private of(subscription: ProviderSubscription): Handover | undefined {
    return this.handovers.size === 0 ? undefined : this.handovers.get(subscription.identity);
  }

  /** Calls a subscription's handler now, or when the earlier handlers of its request have finished. */
  start(subscription: ProviderSubscription): void {
    const handover = this.of(subscription);
    if (handover === undefined) subscription.start();
    else handover.waiting.add(subscription);
  }

  /** Records that a subscription has ended while its handler or cleanup still runs. */
  stopping(subscription: ProviderSubscription, timers: Timers): void {
    if (this.isClosed || this.of(subscription)?.stopping.has(subscription)) return;
    const { identity } = subscription;
    const handover = this.handovers.get(identity) ?? {
      stopping: new Set(),
      waiting: new Set(),
      timer: new Timer({ onTimer: () => this.timedOut(identity) }),
      timers,
    };
    this.handovers.set(identity, handover);
    handover.stopping.add(subscription);
    handover.timers.start(handover.timer, RESTART_TIMEOUT);
  }

  /** Records that a subscription has ended, and that nothing of its handler runs. */
  stopped(subscription: ProviderSubscription): void {
    if (this.draining?.pending.delete(subscription) && this.draining.pending.size === 0) this.draining.done();
    const handover = this.of(subscription);
    if (handover === undefined) return;
    handover.waiting.delete(subscription);
    handover.stopping.delete(subscription);
    if (handover.stopping.size === 0) this.release(subscription.identity, handover);
  }

  private timedOut(identity: string): void {
    const handover = this.handovers.get(identity)!;
    for (const { code } of handover.waiting) this.log.warn({ service: code }, OVERDUE);
    this.release(identity, handover);
  }

  private release(identity: string, { waiting, timer, timers }: Handover): void {
    this.handovers.delete(identity);
    timers.stop(timer);
    for (const subscription of waiting) if (!subscription.over) subscription.start();
  }

  /** Resolves when the handlers that are stopping now have finished, or after the timeout. */
  drained(): Promise<void> | undefined {
    const handovers = [...this.handovers.values()];
    const pending = new Set(handovers.flatMap(({ stopping }) => [...stopping]));
    if (pending.size === 0) return undefined;
    const { timers } = handovers[0]!;
    return new Promise((resolve) => {
      const done = () => {
        timers.stop(timer);
        resolve();
      };
      const timer = new Timer({ onTimer: done });
      timers.start(timer, CLOSE_TIMEOUT);
      this.draining = { pending, done };
    });
  }

  close(): void {
    this.isClosed = true;
    for (const { timer, timers } of this.handovers.values()) timers.stop(timer);
    this.handovers.clear();
    this.draining?.done();
  }
}
