import type { Log } from '@trunkline/proto';
import type { ProviderSubscription } from './provider-subscription.js';
import type { Registration } from './registrations.js';

/** Maximum number of requests whose late handlers are followed, because a handler may never end. */
const MAX_REQUESTS = 10_000;
/** Least time between two equal log lines about one registered handler, in milliseconds. */
const LOG_INTERVAL = 60_000;
const REMEDY =
  'pass subscription.signal to everything that the handler awaits, or raise the provider option cleanupTimeoutMs';
const TEXTS = {
  warn:
    "a handler has not stopped yet, although its subscription has ended; the request's next handler no longer waits " +
    `for it, so a late cleanup can undo that one's setup: ${REMEDY}`,
  error:
    "a handler has stopped only after the request's next handler had started, so its cleanup may have silenced the " +
    `stream: ${REMEDY}`,
};

interface Overlap {
  /** Number of the request's late handlers that still run. */
  late: number;
  /** The open subscriptions whose handlers have started beside them. */
  readonly successors: Set<ProviderSubscription>;
}

/** Reports the handlers that outlast the wait for them. */
export class LateHandlers {
  private readonly byRequest = new Map<string, Overlap>();
  /** Weak, so that a handler that can never continue is garbage collected. */
  private readonly byHandler = new WeakMap<ProviderSubscription, Overlap>();
  private readonly loggedAt = { warn: new WeakMap<Registration, number>(), error: new WeakMap<Registration, number>() };

  constructor(private readonly log: Log) {}

  private of(subscription: ProviderSubscription): Overlap | undefined {
    return this.byRequest.size === 0 ? undefined : this.byRequest.get(subscription.identity);
  }

  outlasted(subscription: ProviderSubscription): void {
    const { byRequest, byHandler } = this;
    if (byHandler.has(subscription)) return;
    const overlap = this.of(subscription) ?? { late: 0, successors: new Set() };
    overlap.late++;
    byHandler.set(subscription, overlap);
    byRequest.set(subscription.identity, overlap);
    if (byRequest.size > MAX_REQUESTS) byRequest.delete(byRequest.keys().next().value!);
    this.report('warn', subscription);
  }

  started(subscription: ProviderSubscription): void {
    this.of(subscription)?.successors.add(subscription);
  }

  /** Records that a subscription has ended, so that no cleanup can harm it. */
  ended(subscription: ProviderSubscription): void {
    this.of(subscription)?.successors.delete(subscription);
  }

  /** Records that a subscription has ended, and that nothing of its handler runs. */
  stopped(subscription: ProviderSubscription): void {
    const overlap = this.of(subscription);
    if (overlap === undefined) return;
    overlap.successors.delete(subscription);
    if (this.byHandler.get(subscription) !== overlap) return;
    this.byHandler.delete(subscription);
    if (--overlap.late === 0) this.byRequest.delete(subscription.identity);
    if (overlap.successors.size > 0) this.report('error', subscription);
  }

  private report(level: keyof typeof TEXTS, { registration, code, peer }: ProviderSubscription): void {
    const now = peer.clock.now();
    const last = this.loggedAt[level].get(registration);
    if (last !== undefined && now - last < LOG_INTERVAL) return;
    this.loggedAt[level].set(registration, now);
    this.log[level]({ service: code }, TEXTS[level]);
  }

  close(): void {
    this.byRequest.clear();
  }
}
