/** Rate limits, applied per client address and per client name. */
export interface RateLimits {
  readonly sessionsPerSecond: number;
  readonly requestsPerSecond: number;
}

/**
 * Burst size, in seconds of unused allowance. Bursts are needed because all peers reconnect at once after a restart.
 */
export const BURST_SECONDS = 10;
/** Maximum number of addresses and names tracked. Additional clients share a single quota. */
const MAX_KNOWN = 200_000;

/** Token bucket that refills at `perSecond` and holds a ten-second burst. */
export class TokenBucket {
  private left = Number.POSITIVE_INFINITY;
  private at = 0;

  /**
   * Takes one token. Returns false if the bucket is empty.
   * @param now Current time in milliseconds.
   */
  take(perSecond: number, now: number): boolean {
    if (perSecond === Number.POSITIVE_INFINITY) return true;
    this.left = Math.min(perSecond * BURST_SECONDS, this.left + ((now - this.at) * perSecond) / 1000);
    this.at = now;
    if (this.left < 1) return false;
    this.left--;
    return true;
  }
}

/** Rate limit state of one client address or client name. */
export class ClientQuota {
  readonly sessions = new TokenBucket();
  readonly requests = new TokenBucket();
  /** Number of open sessions that use this quota. */
  users = 0;
  lastSeen = 0;

  /** @param what Kind of quota (`address` or `name`), for error messages. */
  constructor(readonly what: string) {}
}

/**
 * Tracks the quotas of recently seen clients. A quota unused for `BURST_SECONDS` is full again and can be discarded.
 */
export class ClientQuotas {
  private readonly known = new Map<string, ClientQuota>();
  private readonly others = new ClientQuota('address');
  private lookedAt = 0;

  get size(): number {
    return this.known.size;
  }

  /**
   * Returns the quota of an address or name, creating it if needed.
   * @param now Current time in milliseconds.
   */
  find(what: 'address' | 'name', which: string, now: number): ClientQuota {
    const key = `${what} ${what === 'address' ? networkOf(which) : which}`;
    let visitor = this.known.get(key);
    if (visitor === undefined) {
      this.forgetOld(now);
      if (this.known.size >= MAX_KNOWN) return this.others;
      visitor = new ClientQuota(what);
      this.known.set(key, visitor);
    }
    visitor.lastSeen = now;
    return visitor;
  }

  private forgetOld(now: number): void {
    const old = now - BURST_SECONDS * 1000;
    if (this.lookedAt > old) return;
    this.lookedAt = now;
    for (const [key, { users, lastSeen }] of this.known) if (users === 0 && lastSeen <= old) this.known.delete(key);
  }
}

/**
 * Returns the rate limit key of an IP address. IPv6 addresses are grouped by /64 prefix, since one client usually
 * controls the whole prefix.
 */
export function networkOf(address: string): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/i, '');
  if (!plain.includes(':')) return plain;
  const [before, behind] = plain.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = behind === undefined ? 0 : 8 - before!.length - behind.length;
  return [...before!, ...Array<string>(Math.max(0, zeros)).fill('0'), ...(behind ?? [])].slice(0, 4).join(':');
}
