/** What may happen in a second, of each address and of each name. */
export interface RateLimits {
  readonly sessionsPerSecond: number;
  readonly requestsPerSecond: number;
}

/** What was saved up in this time may come at once, s: after a restart all peers are back in one moment. */
export const BURST_SECONDS = 10;
/** Addresses and names that are remembered. Beyond it newcomers share one entry. */
const MAX_KNOWN = 200_000;

/** How much more may happen now: so much a second, and what was saved up. */
export class TokenBucket {
  private left = Number.POSITIVE_INFINITY;
  private at = 0;

  /** Takes one away. Returns false if there is none. @param now ms */
  take(perSecond: number, now: number): boolean {
    if (perSecond === Number.POSITIVE_INFINITY) return true;
    this.left = Math.min(perSecond * BURST_SECONDS, this.left + ((now - this.at) * perSecond) / 1000);
    this.at = now;
    if (this.left < 1) return false;
    this.left--;
    return true;
  }
}

/** All that comes from one address, or has one name. */
export class ClientQuota {
  readonly sessions = new TokenBucket();
  readonly requests = new TokenBucket();
  /** Sessions that count their requests here. */
  users = 0;
  lastSeen = 0;

  /** @param what `address` or `name`, for people */
  constructor(readonly what: string) {}
}

/** Remembers who has come lately. Who was away for `SAVED_SECONDS` may do as much as one who was never here. */
export class ClientQuotas {
  private readonly known = new Map<string, ClientQuota>();
  private readonly others = new ClientQuota('address');
  private lookedAt = 0;

  get size(): number {
    return this.known.size;
  }

  /** @param now ms */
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

/** Whoever has one address of IPv6 has at least all with the same first half. */
export function networkOf(address: string): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/i, '');
  if (!plain.includes(':')) return plain;
  const [before, behind] = plain.split('::').map((part) => (part === '' ? [] : part.split(':')));
  const zeros = behind === undefined ? 0 : 8 - before!.length - behind.length;
  return [...before!, ...Array<string>(Math.max(0, zeros)).fill('0'), ...(behind ?? [])].slice(0, 4).join(':');
}
