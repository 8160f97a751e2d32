import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { Provider } from '../providers/provider.js';
import { DataInFlight } from './data-in-flight.js';
import type { Peer } from './peer.js';

/** Interval for polling whether work is still in flight, in ms. */
const POLL_MS = 10;
/**
 * In this last fraction of the graceful shutdown timeout, providers are disconnected even if they have unanswered
 * requests.
 */
export const LAST_PART = 0.1;

/**
 * Waits up to `limit` ms for in-flight work during graceful shutdown. Each provider is disconnected once it has
 * answered all requests and completed all calls. Subscribers are disconnected last, so they still get the final responses. Providers that also
 * subscribe go after the other providers, because their responses may depend on other streams.
 */
export class Drain implements TimerOwner {
  private readonly end: number;
  private readonly timer = new Timer(this);
  private readonly data = new DataInFlight();
  private resolve: () => void = () => {};
  /** Number of sessions that were closed with undelivered data, and the total size of that data. */
  readonly undelivered = { sessions: 0, bytes: 0 };
  isOver = false;
  /** Whether a provider was working on a request at the last check. */
  awaitsCalls: boolean;

  constructor(
    private readonly core: Core,
    private readonly peers: ReadonlyMap<number, Peer>,
    private readonly limit: number,
    /** Returns true while consumers have unacknowledged messages. */
    private readonly inFlight: () => boolean,
    /** Returns the providers that are working on a call. */
    private readonly working: () => ReadonlySet<object>,
    /** Returns true if unanswered pushes need the peer's session. */
    private readonly carriesPushes: (peer: Peer) => boolean,
    /** Called before a provider's session is closed. */
    private readonly dismissing: (provider: Provider) => void,
  ) {
    this.end = core.now() + limit;
    this.awaitsCalls = this.hasCalls(working());
  }

  private hasCalls(working: ReadonlySet<object>): boolean {
    return working.size > 0 || [...this.peers.values()].some(({ provider }) => provider?.pacer.unanswered);
  }

  /** Resolves when no work is in flight or the drain timeout has expired. */
  async done(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.resolve = resolve;
      this.core.context.timers.start(this.timer, 0);
    });
    this.isOver = true;
    for (const peer of this.peers.values()) {
      if (peer.provider !== undefined && !peer.session.hasLeft) this.dismissing(peer.provider);
      this.count(peer);
    }
  }

  /** Adds a closing session's undelivered bytes to the totals. Call once per session. */
  count(peer: Peer): void {
    const { lateBytes, waitingBytes, session, requests } = peer;
    // Count the bytes in the socket buffers as undelivered, because they may be lost when the connection closes.
    const taking = requests.size > 0 && session.state === 'open' && this.data.isReading(peer, this.core.now());
    const sent = Math.max(session.link.unsent ?? 0, taking ? session.outstanding : 0);
    const bytes = waitingBytes + lateBytes + sent;
    if (bytes === 0) return;
    this.undelivered.sessions++;
    this.undelivered.bytes += bytes;
  }

  onTimer(): void {
    const now = this.core.now();
    if (now >= this.end || !this.isBusy(now)) this.resolve();
    else this.core.context.timers.start(this.timer, POLL_MS);
  }

  private isBusy(now: number): boolean {
    const late = now >= this.end - this.limit * LAST_PART;
    const working = this.working();
    this.awaitsCalls = this.hasCalls(working);
    let busy = this.dismiss(late, false, working);
    if (!busy || late) busy = this.dismiss(late, true, working) || busy;
    for (const peer of this.peers.values()) busy = this.data.has(peer, now) || busy;
    return busy || this.inFlight();
  }

  /** Sends BYE to providers that have answered all requests. Returns true if any provider has yet to disconnect. */
  private dismiss(late: boolean, subscribing: boolean, working: ReadonlySet<object>): boolean {
    let busy = false;
    for (const peer of this.peers.values()) {
      const { provider, session, requests } = peer;
      if (provider === undefined || !provider.isAsked || session.hasLeft) continue;
      if (requests.size > 0 !== subscribing) continue;
      busy = true;
      const owes = provider.pacer.unanswered > 0 || peer.waiting || working.has(provider) || peer.hasUnacknowledged;
      // A client that waits for a call keeps the streams that other nodes own.
      const stays = owes || this.carriesPushes(peer) || (provider.isNode && this.awaitsCalls);
      if (stays && !late) continue;
      this.dismissing(provider);
      session.leave('SHUTTING_DOWN', provider.address !== undefined);
    }
    return busy;
  }
}
