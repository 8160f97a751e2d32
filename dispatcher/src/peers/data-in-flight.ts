import type { Peer } from './peer.js';

/**
 * During shutdown, a subscriber that returns no flow-control credit for this long is assumed to have received
 * everything, in ms.
 */
const SETTLED_AFTER = 1000;

interface SeenCredit {
  readonly credit: number;
  readonly since: number;
}

/** Tells a stopping dispatcher whether closing a session would lose data. */
export class DataInFlight {
  private readonly seen = new WeakMap<Peer, SeenCredit>();

  /** Whether any data is in flight to or from the peer. */
  has(peer: Peer, now: number): boolean {
    const { session } = peer;
    if (session.state !== 'open') return session.behind;
    return peer.waiting || session.behind || (session.link.unsent ?? 0) > 0 || this.isReading(peer, now);
  }

  /** Whether the peer is still reading data that was sent to it, judging by the credit that it returns. */
  isReading(peer: Peer, now: number): boolean {
    const { session } = peer;
    if (!session.hasBacklog || session.busy) return false;
    const { credit } = session;
    const before = this.seen.get(peer);
    if (before?.credit === credit) return now - before.since < SETTLED_AFTER;
    this.seen.set(peer, { credit, since: now });
    return true;
  }
}
