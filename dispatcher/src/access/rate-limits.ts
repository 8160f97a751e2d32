/**
 * Burst size of a rate limit, as the number of seconds of allowance that a client can save up. Bursts let all clients
 * reconnect at once after a restart.
 */
export const BURST_SECONDS = 10;
/**
 * Maximum number of addresses and names tracked. Additional clients share a single quota.
 * @limit Recently active addresses and names with their own rate limit | {count} | Further clients share one.
 */
const MAX_QUOTAS = 200_000;

/** Token bucket that refills at `perSecond` and holds a ten-second burst. */
export class TokenBucket {
  private tokens = Number.POSITIVE_INFINITY;
  private at = 0;

  /**
   * Takes one token. Returns false if the bucket is empty.
   * @param now Current time in milliseconds.
   */
  take(perSecond: number, now: number): boolean {
    if (perSecond === Number.POSITIVE_INFINITY) return true;
    if (this.isEmpty(perSecond, now)) return false;
    this.tokens--;
    return true;
  }

  isEmpty(perSecond: number, now: number): boolean {
    if (perSecond === Number.POSITIVE_INFINITY) return false;
    this.tokens = Math.min(perSecond * BURST_SECONDS, this.tokens + ((now - this.at) * perSecond) / 1000);
    this.at = now;
    return this.tokens < 1;
  }

  /** Takes one token from the rate limiter's bucket. Concurrent callers can make the token count negative. */
  charge(): void {
    this.tokens--;
  }
}

/** Rate limit state of one client address or client name. */
export class ClientQuota {
  readonly sessions = new TokenBucket();
  readonly requests = new TokenBucket();
  /** Rejected credentials of HTTP requests, which are limited like new sessions. */
  readonly failedLogins = new TokenBucket();
  /** Number of open sessions that use this quota. */
  users = 0;
  lastSeen = 0;

  /** @param what Kind of quota (`address` or `name`), for error messages. */
  constructor(readonly what: string) {}
}

/**
 * Tracks the rate limit state of recently seen clients. The state of an idle client is discarded once its token buckets
 * have refilled.
 */
export class ClientQuotas {
  private readonly quotas = { address: new Map<string, ClientQuota>(), name: new Map<string, ClientQuota>() };
  private readonly overflow = new ClientQuota('address');
  private sweptAt = 0;

  get size(): number {
    return this.quotas.address.size + this.quotas.name.size;
  }

  /**
   * Returns the quota of an address or name, creating it if needed.
   * @param now Current time in milliseconds.
   */
  find(what: 'address' | 'name', which: string, now: number): ClientQuota {
    const key = what === 'address' ? networkOf(which) : which;
    let quota = this.quotas[what].get(key);
    if (quota === undefined) {
      this.evictIdle(now);
      if (this.size >= MAX_QUOTAS) return this.overflow;
      quota = new ClientQuota(what);
      this.quotas[what].set(key, quota);
    }
    quota.lastSeen = now;
    return quota;
  }

  private evictIdle(now: number): void {
    const old = now - BURST_SECONDS * 1000;
    if (this.sweptAt > old) return;
    this.sweptAt = now;
    for (const quotas of Object.values(this.quotas)) {
      for (const [key, { users, lastSeen }] of quotas) if (users === 0 && lastSeen <= old) quotas.delete(key);
    }
  }
}

/**
 * Returns the rate limit key of an IP address. IPv6 addresses are grouped by /64 prefix, since one client usually
 * controls the whole prefix.
 */
export function networkOf(address: string): string {
  if (!address.includes(':')) return address;
  const plain = address.replace(/^::ffff:(?=\d+\.)/i, '');
  if (!plain.includes(':')) return plain;
  const [before, after] = plain.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = after === undefined ? 0 : 8 - before!.length - after.length;
  return [...before!, ...Array<string>(Math.max(0, zeros)).fill('0'), ...(after ?? [])].slice(0, 4).join(':');
}
