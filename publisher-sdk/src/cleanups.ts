import { integer, type Log, MAX_DELAY, Timer, type Timers } from '@trunkline/proto/internal';
import { LateHandlers } from './late-handlers.js';
import type { ProviderSubscription } from './provider-subscription.js';

/** Default of the option `cleanupTimeoutMs`. */
const CLEANUP_TIMEOUT = 4000;
/** A shorter wait, in milliseconds, is part of a normal start and does not make the stream stale. */
const STALE_AFTER = 250;
/** Time for which `close` waits for handlers, in milliseconds. Test runners allow a hook 5 seconds. */
const CLOSE_TIMEOUT = 4000;
/** Additional time for a cleanup that the SDK has started. */
const CLOSE_EXTENSION = 1000;

/** The handlers of one request. */
interface Handover {
  /** Subscriptions that have ended, and whose handler or cleanup still runs. */
  readonly stopping: Set<ProviderSubscription>;
  /** Subscriptions whose handler has not been called yet. */
  readonly waiting: Set<ProviderSubscription>;
  readonly timer: Timer;
  readonly staleTimer: Timer;
  readonly timers: Timers;
}

/** Delays a request's new handler until the old one has finished, so that its cleanup cannot undo the new setup. */
export class Cleanups {
  private readonly handovers = new Map<string, Handover>();
  private isClosed = false;
  /** Set while `drained` waits. */
  private draining: { readonly pending: Set<ProviderSubscription>; done(): void } | undefined = undefined;

  private readonly late: LateHandlers;

  /** @throws TrunklineError OPTION_INVALID */
  constructor(
    log: Log,
    /** The option `cleanupTimeoutMs`. Without it, a request stays unanswered while its handler waits. */
    private readonly timeout: number | undefined,
  ) {
    if (timeout !== undefined && timeout !== Number.POSITIVE_INFINITY)
      integer('cleanupTimeoutMs, unless it is Infinity,', timeout, 0, MAX_DELAY);
    this.late = new LateHandlers(log);
  }

  private of(subscription: ProviderSubscription): Handover | undefined {
    return this.handovers.size === 0 ? undefined : this.handovers.get(subscription.identity);
  }

  /** Calls a subscription's handler now, or when the earlier handlers of its request have finished. */
  start(subscription: ProviderSubscription): void {
    const handover = this.of(subscription);
    if (handover === undefined) this.run(subscription);
    else {
      handover.waiting.add(subscription);
      if (this.timeout !== undefined && !handover.staleTimer.active)
        handover.timers.start(handover.staleTimer, STALE_AFTER);
    }
  }

  private run(subscription: ProviderSubscription): void {
    this.late.started(subscription);
    subscription.start();
  }

  isWaiting(subscription: ProviderSubscription): boolean {
    return this.of(subscription)?.waiting.has(subscription) === true;
  }

  /** Records that a subscription has ended while its handler or cleanup still runs. */
  stopping(subscription: ProviderSubscription, timers: Timers): void {
    if (this.isClosed || this.of(subscription)?.stopping.has(subscription)) return;
    this.late.ended(subscription);
    const { identity } = subscription;
    const handover = this.handovers.get(identity) ?? {
      stopping: new Set(),
      waiting: new Set(),
      timer: new Timer({ onTimer: () => this.timedOut(identity) }),
      staleTimer: new Timer({ onTimer: () => this.reportWaiting(identity) }),
      timers,
    };
    this.handovers.set(identity, handover);
    handover.stopping.add(subscription);
    const { timeout = CLEANUP_TIMEOUT } = this;
    if (Number.isFinite(timeout)) handover.timers.start(handover.timer, timeout);
  }

  /** Records that a subscription has ended, and that nothing of its handler runs. */
  stopped(subscription: ProviderSubscription): void {
    this.late.stopped(subscription);
    if (this.draining?.pending.delete(subscription) && this.draining.pending.size === 0) this.draining.done();
    const handover = this.of(subscription);
    if (handover === undefined) return;
    handover.waiting.delete(subscription);
    handover.stopping.delete(subscription);
    if (handover.stopping.size === 0) this.release(subscription.identity, handover);
  }

  private reportWaiting(identity: string): void {
    for (const subscription of this.handovers.get(identity)!.waiting) subscription.reportWaiting();
  }

  private timedOut(identity: string): void {
    const handover = this.handovers.get(identity)!;
    for (const subscription of handover.stopping) this.late.outlasted(subscription);
    this.release(identity, handover);
  }

  private release(identity: string, handover: Handover): void {
    this.handovers.delete(identity);
    stopTimers(handover);
    for (const subscription of handover.waiting) if (!subscription.over) this.run(subscription);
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
        timers.stop(extension);
        resolve();
      };
      const extend = () => {
        for (const subscription of pending) if (!subscription.isCleaning) pending.delete(subscription);
        if (pending.size === 0) done();
        else timers.start(extension, CLOSE_EXTENSION);
      };
      const timer = new Timer({ onTimer: extend });
      const extension = new Timer({ onTimer: done });
      timers.start(timer, CLOSE_TIMEOUT);
      this.draining = { pending, done };
    });
  }

  close(): void {
    this.isClosed = true;
    this.late.close();
    for (const handover of this.handovers.values()) stopTimers(handover);
    this.handovers.clear();
    this.draining?.done();
  }
}

function stopTimers({ timer, staleTimer, timers }: Handover): void {
  timers.stop(timer);
  timers.stop(staleTimer);
}
