import { type Clock, type Log, TrunklineError } from '@trunkline/proto/internal';
import type { AuditSubject, AuditTrail } from '../access/audit.js';
import { type ClientQuota, ClientQuotas } from '../access/rate-limits.js';
import { Throttle } from '../access/throttle.js';
import type { RateLimits } from '../options/tables/access.js';
import type { Failures } from './failures.js';

/** Names of the per-client limits. */
export const limitNames = ['sessions', 'requests', 'subscriptions', 'streams', 'filters'] as const;
export type LimitName = (typeof limitNames)[number];

const UNLIMITED: RateLimits = {
  sessionsPerSecond: Number.POSITIVE_INFINITY,
  requestsPerSecond: Number.POSITIVE_INFINITY,
};
/** Minimum interval between log messages about the same limit, in ms. Rejected clients may retry immediately. */
const LOG_INTERVAL_MS = 1000;

/** Enforces per-client rate limits, and counts and logs the rejections for all per-client limits. */
export class Limits {
  rates: RateLimits = UNLIMITED;
  /** Number of rejections per limit since process start. */
  readonly reached: Record<LimitName, number> = { sessions: 0, requests: 0, subscriptions: 0, streams: 0, filters: 0 };
  private readonly quotas = new ClientQuotas();
  private readonly warnings: Throttle;

  constructor(
    private readonly clock: Clock,
    private readonly log: Log,
    private readonly audit: AuditTrail,
    private readonly failures: Failures,
  ) {
    this.warnings = new Throttle(clock, LOG_INTERVAL_MS);
  }

  /** Returns the rate limit quotas for a client's address and authenticated name. An empty string has no quota. */
  quotasFor(address: string, name: string): ClientQuota[] {
    const now = this.clock.now();
    const quotas: ClientQuota[] = [];
    if (address !== '') quotas.push(this.quotas.find('address', address, now));
    if (name !== '') quotas.push(this.quotas.find('name', name, now));
    return quotas;
  }

  /** Charges one session or request to the quotas. Returns an error if a rate limit is exceeded. */
  count(
    what: 'sessions' | 'requests',
    quotas: readonly ClientQuota[],
    by: { readonly subject: AuditSubject },
  ): TrunklineError | undefined {
    const max = what === 'sessions' ? this.rates.sessionsPerSecond : this.rates.requestsPerSecond;
    const now = this.clock.now();
    for (const quota of quotas) {
      if (quota[what].take(max, now)) continue;
      return this.exceeded(what, by.subject, `more than ${max} ${what} per second from one ${quota.what}`);
    }
    return undefined;
  }

  /**
   * Verifies the credentials of an HTTP request, unless too many logins from its address have failed. Every request
   * carries credentials, so only the failures count toward `sessionsPerSecond`.
   * @param key The address, or the key of a separate quota.
   * @throws TrunklineError LIMIT_EXCEEDED
   */
  limitFailures<T>(address: string, key: string, logIn: () => T | Promise<T>): T | Promise<T> {
    const now = this.clock.now();
    const { failedLogins } = this.quotas.find('address', key, now);
    const max = this.rates.sessionsPerSecond;
    if (failedLogins.isEmpty(max, now)) {
      const subject = { session: 0, name: '', role: '', address };
      throw this.exceeded('sessions', subject, `more than ${max} failed logins per second from one address`);
    }
    const charged = (found: T): T => {
      if (found === undefined || found instanceof TrunklineError) failedLogins.charge();
      return found;
    };
    const found = logIn();
    return found instanceof Promise ? found.then(charged) : charged(found);
  }

  /** Counts and logs a rejection, and returns the LIMIT_EXCEEDED error for the client. */
  exceeded(limit: LimitName, subject: AuditSubject, message: string): TrunklineError {
    this.reached[limit]++;
    // The other limits refuse a request, which `Peer.refuse` notes together with its service.
    if (limit === 'sessions' || limit === 'requests') this.failures.note('limit', message);
    if (this.warnings.allows(limit)) {
      const { session, name, address } = subject;
      this.log.warn({ limit, session, name, address, refused: this.reached[limit] }, `limit exceeded: ${message}`);
      this.audit.note(subject, 'limit', limit, 'LIMIT_EXCEEDED');
    }
    return new TrunklineError('LIMIT_EXCEEDED', message, { retryable: true });
  }
}
