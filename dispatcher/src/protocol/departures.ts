import {
  LeaveCause,
  NO_SERVICE,
  paramsKey,
  type payload,
  Timer,
  type TimerOwner,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { NODE, type Principal } from '../access/access.js';
import type { Core } from '../core/core.js';
import { DataInFlight } from '../peers/data-in-flight.js';
import type { Peer } from '../peers/peer.js';
import type { Provider } from '../providers/provider.js';
import { awaitsProvider, providersOfCalls } from '../streams/answers/calls.js';
import { StreamMember } from '../streams/delivery/member.js';
import { markStaleIfUnfed } from '../streams/status/unfed.js';
import type { Stream } from '../streams/stream.js';

/** Interval at which the clients are reviewed, in ms. A shorter shutdown disconnects them all together. */
const TICK_MS = 100;
/** A client is asked again after as much time as has passed since it was first asked, but at least this, in ms. */
const MIN_INTERVAL_MS = 1000;

export interface DepartureHost {
  readonly core: Core;
  readonly peers: ReadonlyMap<number, Peer>;
  /** Whether the shutdown is waiting for jobs. */
  hasJobs(): boolean;
  /** Whether some of these jobs belong to this dispatcher's own queues. */
  storesJobs(): boolean;
  isSourceRunner(peer: Peer): boolean;
  /** Undefined in a standalone dispatcher. */
  readonly cluster: { readonly isMember: boolean } | undefined;
}

/**
 * Disconnects each client of a stopping dispatcher once it has no work in progress, and either has found another
 * dispatcher or gets nothing more from this one (PROTOCOL.md §23.4). The other clients are told which streams are stale.
 */
export class Departures implements TimerOwner {
  private readonly timer = new Timer(this);
  private readonly asked = new WeakMap<Peer, { readonly first: number; readonly next: number }>();
  private readonly withOtherDispatcher = new WeakSet<Peer>();
  private readonly data = new DataInFlight();
  /** The instance IDs of the processes whose work may need a new connection. */
  private readonly workers = new Set<string>();
  private readonly began: number;
  private isClosed = false;

  constructor(private readonly host: DepartureHost) {
    this.began = host.core.now();
    for (const peer of host.peers.values()) {
      const works = host.cluster === undefined ? peer.hasUnacknowledged : peer.provider?.isAsked;
      if (works) this.workers.add(paramsKey(peer.session.peer.instance));
    }
    host.core.context.timers.start(this.timer, TICK_MS);
  }

  /**
   * Refuses a new client, so that it tries another address, unless work in progress may need the connection. A node
   * takes anyone during its handover, and so does a home while its jobs run.
   */
  refuseHello({ instance }: payload.Hello, principal: Principal): TrunklineError | undefined {
    const { host } = this;
    if (principal === NODE || this.workers.has(paramsKey(instance))) return undefined;
    if (host.cluster !== undefined && (host.storesJobs() || !host.hasJobs())) return undefined;
    return new TrunklineError('SHUTTING_DOWN', undefined, { retryable: true });
  }

  /** Handles a client's report that another dispatcher will take it. */
  foundOtherDispatcher(peer: Peer): void {
    this.withOtherDispatcher.add(peer);
  }

  onTimer(): void {
    const { core, peers } = this.host;
    // A job may use any connection of its process.
    const isServing = !core.stopping || this.host.hasJobs();
    // Providers are not reviewed in time slices, between which they could accept a call.
    const working = providersOfCalls(peers.values());
    for (const peer of peers.values()) {
      const { provider } = peer;
      if (provider !== undefined && this.mayDismiss(peer, provider, working)) this.review(peer, isServing);
    }
    core.bulkTasks.each([...peers.values()].values(), (peer) => {
      if (peer.provider === undefined) this.review(peer, isServing);
      if (isConnectedClient(peer) && !this.withOtherDispatcher.has(peer)) this.ask(peer);
      if (peer.session.state === 'open') for (const stream of streamsOf(peer)) markStaleIfUnfed(stream);
    });
    core.bulkTasks.after(() => {
      if (!this.isClosed) core.context.timers.start(this.timer, TICK_MS);
    });
  }

  /** Once the dispatcher takes no more requests, `Drain` disconnects the providers of streams, in its own order. */
  private mayDismiss(peer: Peer, provider: Provider, working: ReadonlySet<Provider>): boolean {
    if (this.host.core.stopping) return !provider.isAsked && !this.host.isSourceRunner(peer);
    return (
      provider.pacer.unanswered + provider.pacer.declaredRuns === 0 &&
      !working.has(provider) &&
      !this.host.isSourceRunner(peer)
    );
  }

  private review(peer: Peer, isServing: boolean): void {
    const { session } = peer;
    if (!isConnectedClient(peer)) return;
    // An HTTP request other than a stream ends by itself.
    if (session.link.http !== undefined && peer.requests.size === 0) return;
    const shouldLeave =
      this.withOtherDispatcher.has(peer) || (isServing ? this.isStranded(peer) : !hasLocalProvider(peer));
    if (!shouldLeave || this.hasWork(peer)) return;
    peer.isInterrupted = true;
    if (peer.provider?.isAsked) session.leave('SHUTTING_DOWN', false);
    else session.close('SHUTTING_DOWN', '', true);
  }

  /**
   * Whether a client without the feature `leave`, which moves only when its session ends, waits for jobs or requests
   * that go to other nodes. If it comes back, it stays.
   */
  private isStranded({ session, since, requests, consumers, provider }: Peer): boolean {
    const { cluster, core } = this.host;
    if (cluster === undefined || core.stopping || session.peerHas('leave')) return false;
    if (since > this.began || requests.size > 0) return false;
    return provider === undefined ? consumers.queues > 0 : !cluster.isMember && !provider.isAsked;
  }

  private hasWork(peer: Peer): boolean {
    if (peer.hasUnacknowledged || peer.owedReplies > 0) return true;
    return this.data.has(peer, this.host.core.now()) || awaitsProvider(peer);
  }

  private ask(peer: Peer): void {
    const now = this.host.core.now();
    // The session with which a client tries this address ends before it is asked.
    const { first = now, next = peer.since + TICK_MS } = this.asked.get(peer) ?? {};
    if (now < next || !peer.session.peerHas('leave')) return;
    this.asked.set(peer, { first, next: now + Math.max(MIN_INTERVAL_MS, now - first) });
    peer.session.send({ type: Type.AGAIN, code: NO_SERVICE, sequence: LeaveCause.STOPPING });
  }

  close(): void {
    this.isClosed = true;
    this.host.core.context.timers.stop(this.timer);
  }
}

const isConnectedClient = ({ login, principal, session }: Peer): boolean =>
  login !== undefined && principal !== NODE && session.state === 'open';

function* streamsOf(peer: Peer): Generator<Stream> {
  for (const member of peer.requests.values()) if (member instanceof StreamMember) yield member.lane.stream;
}

/** Whether responses may still arrive that the client could not get at another node. */
function hasLocalProvider(peer: Peer): boolean {
  for (const { upstreams } of streamsOf(peer)) {
    if (upstreams.some(({ provider }) => !provider.isNode && provider.isAsked && provider.session?.hasLeft === false))
      return true;
  }
  return false;
}
