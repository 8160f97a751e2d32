import { type Flushable, Timer, type TimerOwner, writeJson } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { ProviderMessages } from '../../protocol/provider-messages.js';
import type { ProviderSessions } from '../../protocol/provider-sessions.js';
import type { RelayRouting } from '../../protocol/relay/relay.js';
import type { Provider } from '../../providers/provider.js';
import type { Upstream } from '../../providers/upstream.js';
import type { Placement } from '../../streams/placement.js';
import type { Registry } from '../../streams/registry.js';
import { Stream } from '../../streams/stream.js';
import type { ClusterHost } from '../cluster-node.js';
import type { KnownNode } from '../membership/known-nodes.js';
import { Membership } from '../membership/membership.js';
import { hashOf, WHOLE_SHARE } from '../membership/owner-table.js';
import { ServedCodes } from '../membership/served-codes.js';
import type { ClusterOptions, Lease, NodeRoute, NodeState } from '../ports.js';
import { ClusterHistory } from './cluster-history.js';
import { ClusteredStream, clustered } from './clustered-stream.js';
import { NodeLink } from './node-link.js';
import { NodeProvider } from './node-provider.js';
import { followOwner, markStaleIfUnserved } from './owner-change.js';
import { PendingCancels } from './pending-cancels.js';

/** After an owner change, a stream becomes stale unless the new owner accepts it within this time, in ms. */
const OWNER_CHANGE_TIMEOUT_MS = 1000;
/** Interval for checking provider availability and node links, in ms. */
const POLL_MS = 1000;
const NO_PROVIDERS: readonly Provider[] = [];

/** Routes each stream's upstream subscription to its owner node, and maintains the links to the other nodes. */
export class StreamRouter implements Placement, RelayRouting, TimerOwner, Flushable {
  readonly membership: Membership;
  readonly history: ClusterHistory;
  private readonly core: Core;
  private readonly registry: Registry;
  private readonly messages: ProviderMessages;
  private readonly sessions: ProviderSessions;
  private readonly links = new Map<string, NodeLink>();
  /** Live streams that their new owner has not accepted yet, with the time of the owner change, oldest first. */
  private readonly unanswered = new Map<Stream, number>();
  /** Timer that marks streams as stale if their new owner node has not accepted them in time. */
  private readonly staleTimer = new Timer(this);
  private readonly cancels: PendingCancels;
  /** Periodically refreshes the served codes and the node links. */
  private readonly pollTimer = new Timer(this);
  private readonly served: ServedCodes;
  private table = '';
  /** Returns the state of this node's copy of the replicated queues. */
  replicaStatus: () => Lease['replica'] = () => undefined;

  /** @param key The token that other nodes present to this node. */
  constructor(
    { core, registry, providerMessages, providerSessions }: ClusterHost,
    private readonly cluster: ClusterOptions,
    key: string,
    onDisplaced: () => void,
  ) {
    this.core = core;
    this.registry = registry;
    this.messages = providerMessages;
    this.sessions = providerSessions;
    const { context, log } = core;
    this.served = new ServedCodes(log, () => core.now(), cluster.lease);
    this.cancels = new PendingCancels(core, cluster.lease);
    this.membership = new Membership({
      cluster,
      context,
      log,
      describe: () => ({
        codes: this.served.ranges,
        silent: this.served.silent,
        table: this.table,
        replica: this.replicaStatus(),
        version: cluster.version,
        key,
      }),
      onOwners: (change) => this.ownersChanged(change),
      onReleased: () => this.released(),
      onDisplaced,
    });
    this.history = new ClusterHistory(core, registry, this.membership);
    registry.placement = this;
    registry.notices.obstacle = () =>
      this.membership.state === 'joining'
        ? 'this node has not joined its cluster; check its connection to NATS'
        : undefined;
    registry.offers.onChange = () => context.flusher.add(this);
  }

  open(homes: string): void {
    this.tableChanged(homes);
    this.membership.open();
    this.core.context.timers.start(this.pollTimer, POLL_MS);
  }

  /** Hands this node's streams over to other nodes. The node keeps serving during the handover. */
  leave(): Promise<void> {
    return this.membership.leave();
  }

  async close(): Promise<void> {
    this.core.context.timers.stop(this.staleTimer);
    this.cancels.stop();
    this.core.context.timers.stop(this.pollTimer);
    for (const link of this.links.values()) link.close();
    this.links.clear();
    await this.membership.close();
  }

  // ---- Lease contents ----

  /** Publishes the fingerprint of a new forwarding table. `homes` describes the assignment of queues to nodes. */
  tableChanged(homes: string): void {
    const services = [...this.registry.allServices()].map(({ definition }) => definition);
    this.table = hashOf(writeJson([services, homes])!).toString(16);
    this.updateServedCodes();
    this.membership.rewriteLease();
  }

  /** Rewrites the lease if the set of served service codes has changed. */
  flush(): void {
    if (this.updateServedCodes()) this.membership.rewriteLease();
  }

  /** Recomputes the service codes that have providers on this node. Returns true if they changed. */
  private updateServedCodes(): boolean {
    const statics = [...this.registry.allServices()].filter(({ definition }) => definition.providers !== 'dynamic');
    return this.served.update(statics, this.registry.offers.all(), [...this.membership.nodes.others()]);
  }

  // ---- Stream placement ----

  get self(): string {
    return this.cluster.node;
  }

  ownerOf(code: number, params: string): string | undefined {
    return this.membership.ownerOf(code, params);
  }

  isHere(code: number, params: string): boolean {
    return this.membership.ownerOf(code, params) === this.cluster.node && this.membership.mayOwn;
  }

  isRemote(provider: Provider | undefined): boolean {
    return provider instanceof NodeProvider;
  }

  createState(stream: Stream): ClusteredStream {
    return new ClusteredStream(stream);
  }

  remoteProviders(stream: Stream): readonly Provider[] | undefined {
    const { code, params } = stream;
    const owner = this.membership.ownerOf(code, params);
    if (owner === this.cluster.node) {
      if (!this.membership.mayOwn || this.membership.mayBeHeld(code, params)) return NO_PROVIDERS;
      this.history.take(stream);
      return undefined;
    }
    // Wait until other nodes have stopped receiving this stream from this node. Subscribing at the new owner now would
    // send them duplicates.
    if (clustered(stream).nodes.length > 0) return NO_PROVIDERS;
    this.history.giveUp(stream);
    const provider = owner === undefined ? undefined : this.links.get(owner)?.provider;
    return provider?.up ? [provider] : NO_PROVIDERS;
  }

  follow(stream: Stream): void {
    if (stream.service.placement === undefined) return;
    if (!this.isHere(stream.code, stream.params)) this.history.giveUp(stream);
    const wasAnswered = stream.hasLiveUpstream;
    followOwner(stream, this);
    if (wasAnswered && !stream.hasLiveUpstream) this.watch(stream);
  }

  private ownersChanged(change: number): void {
    this.updateLinks();
    this.flush();
    const { bulkTasks } = this.core;
    bulkTasks.each(this.registry.allStreams(), (stream) => this.follow(stream));
    bulkTasks.after(() => this.cancels.wait(this.sessions.providers, () => this.membership.confirmRelease(change)));
    // Without a valid lease, stop serving all streams synchronously, because other nodes take them over without
    // waiting.
    if (!this.membership.mayOwn) bulkTasks.runUntil(() => false);
  }

  /** Starts the timeout after which a stream without an accepted upstream subscription becomes stale. */
  private watch(stream: Stream): void {
    this.unanswered.delete(stream);
    this.unanswered.set(stream, this.core.now());
    if (!this.staleTimer.active) this.core.context.timers.start(this.staleTimer, OWNER_CHANGE_TIMEOUT_MS);
  }

  private expireUnanswered(): void {
    const now = this.core.now();
    const missed: Stream[] = [];
    for (const [stream, since] of this.unanswered) {
      const rest = since + OWNER_CHANGE_TIMEOUT_MS - now;
      if (rest > 0) {
        this.core.context.timers.start(this.staleTimer, rest);
        break;
      }
      this.unanswered.delete(stream);
      missed.push(stream);
    }
    this.core.bulkTasks.each(missed.values(), markStaleIfUnserved);
  }

  onTimer(timer: Timer): void {
    if (timer === this.pollTimer) {
      this.core.context.timers.start(this.pollTimer, POLL_MS);
      if (!this.core.stopping) for (const link of this.links.values()) link.tick();
      this.flush();
      return;
    }
    this.expireUnanswered();
  }

  /** Retries the streams that were waiting for their previous owner node to unsubscribe from the provider. */
  private released(): void {
    for (const { relay, provider } of this.links.values()) {
      if (!relay.hasRefused) continue;
      relay.hasRefused = false;
      this.core.bulkTasks.each([...provider.upstreams].values(), (upstream) => upstream.offered());
    }
    this.assignWaiting();
  }

  private assignWaiting(): void {
    for (const { unserved } of this.registry.allServices()) {
      this.core.bulkTasks.each(unserved.values(), (stream) => stream.assign());
    }
  }

  // ---- Node links ----

  /** Returns the route for additional sessions with a node, or undefined while the node's link is down. */
  routeTo(node: string): NodeRoute | undefined {
    return this.links.get(node)?.route;
  }

  /** Opens links to new nodes and closes the links to departed nodes. */
  private updateLinks(): void {
    const { nodes, displaced } = this.membership;
    for (const [node, link] of this.links) {
      if (!displaced && nodes.get(node)?.lease.incarnation === link.lease.incarnation) continue;
      this.links.delete(node);
      link.close();
    }
    for (const lease of displaced ? [] : nodes.others()) {
      if (!this.links.has(lease.node) && lease.addresses.length > 0) this.links.set(lease.node, this.connect(lease));
    }
  }

  private connect(lease: Lease): NodeLink {
    const { core, messages, sessions, self } = this;
    const { transport } = sessions.connectContext;
    return new NodeLink(lease, {
      core,
      messages,
      sessions,
      transport,
      self,
      routing: this,
      onUp: () => this.assignWaiting(),
    });
  }

  /**
   * Does nothing. Requests cannot loop between nodes, because an owner node never forwards a request to a third node.
   */
  received(): void {}

  refusalOf(): undefined {
    return undefined;
  }

  moved(upstream: Upstream): void {
    const { stream } = upstream;
    if (stream instanceof Stream) {
      stream.leaveUpstream(upstream, false);
      stream.assign();
      this.watch(stream);
    }
  }

  // ---- Admin views ----

  /** Returns the state of all known nodes, starting with the local node. */
  nodes(): NodeState[] {
    const { node: self } = this.cluster;
    const known = [...this.membership.nodes.all()].sort((a, b) => (a.lease.node < b.lease.node ? -1 : 1));
    const others = known.filter(({ lease }) => lease.node !== self);
    const { nodes, former } = this.membership;
    const gone = former.all(this.core.now()).filter(({ node }) => node !== self && nodes.get(node) === undefined);
    return [this.ownState(), ...others.map((other) => this.stateOf(other)), ...gone];
  }

  private ownState(): NodeState {
    const { membership, cluster } = this;
    const { state, mayOwn, isAlone, nodes } = membership;
    let upstreams = 0;
    for (const { totals } of this.registry.allServices()) upstreams += totals.upstreamCount;
    const own = nodes.get(cluster.node);
    return {
      node: cluster.node,
      self: true,
      state: state === 'member' ? (mayOwn && !isAlone ? 'up' : 'alone') : state === 'joining' ? 'joining' : 'leaving',
      since: own?.since ?? this.core.now(),
      version: cluster.version,
      share: (own?.lease.share ?? 0) / WHOLE_SHARE,
      address: '',
      upstreams,
      behind: own !== undefined && membership.isBehind(own.lease),
      differs: false,
      replica: this.replicaStatus(),
    };
  }

  private stateOf({ lease, since }: KnownNode): NodeState {
    const { node, version, share, table } = lease;
    const link = this.links.get(node);
    const isUp = link?.provider.up === true;
    return {
      node,
      self: false,
      state: share === 0 ? 'leaving' : isUp ? 'up' : 'unreachable',
      since,
      version,
      share: share / WHOLE_SHARE,
      address: link?.route?.address ?? '',
      upstreams: link?.provider.upstreams.size ?? 0,
      behind: this.membership.isBehind(lease),
      differs: table !== this.table,
      replica: lease.replica,
    };
  }
}
