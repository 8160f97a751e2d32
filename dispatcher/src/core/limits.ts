import { type Clock, type Log, TrunklineError } from '@trunkline/proto';
import type { AuditSubject, AuditTrail } from '../access/audit.js';
import { type ClientQuota, ClientQuotas, type RateLimits } from '../access/rate-limits.js';

/** What there can be too much of. */
export const limitNames = ['sessions', 'requests', 'subscriptions', 'filters'] as const;
export type LimitName = (typeof limitNames)[number];

const UNLIMITED: RateLimits = {
  sessionsPerSecond: Number.POSITIVE_INFINITY,
  requestsPerSecond: Number.POSITIVE_INFINITY,
};
/** Between two entries of the log about one limit, ms: whoever is refused may ask again at once. */
const TELL_AFTER = 1000;

/** Limits against peers that ask for too much. What is refused is counted, and told once in a while. */
export class Limits {
  rates: RateLimits = UNLIMITED;
  /** How often each was reached since the start. */
  readonly reached: Record<LimitName, number> = { sessions: 0, requests: 0, subscriptions: 0, filters: 0 };
  private readonly visitors = new ClientQuotas();
  private readonly notified = new Map<LimitName, number>();

  constructor(
    private readonly clock: Clock,
    private readonly log: Log,
    private readonly audit: AuditTrail,
  ) {}

  /** Whose sessions and requests are counted together: all from one address, and all with one name. An empty text is nobody. */
  whoIs(address: string, name: string): ClientQuota[] {
    const now = this.clock.now();
    return [
      ...(address === '' ? [] : [this.visitors.find('address', address, now)]),
      ...(name === '' ? [] : [this.visitors.find('name', name, now)]),
    ];
  }

  /** Counts one more of them. Returns why it is refused, if it is. */
  count(
    what: 'sessions' | 'requests',
    visitors: readonly ClientQuota[],
    by: { readonly subject: AuditSubject },
  ): TrunklineError | undefined {
    const max = what === 'sessions' ? this.rates.sessionsPerSecond : this.rates.requestsPerSecond;
    const now = this.clock.now();
    for (const visitor of visitors) {
      if (visitor[what].take(max, now)) continue;
      return this.exceeded(what, by.subject, `more than ${max} ${what} a second of one ${visitor.what}`);
    }
    return undefined;
  }

  /** Counts and tells that a limit was reached. Returns the refusal. */
  exceeded(limit: LimitName, subject: AuditSubject, message: string): TrunklineError {
    this.reached[limit]++;
    const now = this.clock.now();
    if (now - (this.notified.get(limit) ?? Number.NEGATIVE_INFINITY) >= TELL_AFTER) {
      this.notified.set(limit, now);
      const { session, name, address } = subject;
      this.log.warn({ limit, session, name, address, refused: this.reached[limit] }, `a limit is reached: ${message}`);
      this.audit.note(subject, 'limit', limit, 'LIMIT_EXCEEDED');
    }
    return new TrunklineError('LIMIT_EXCEEDED', message, { retryable: true });
  }
}
