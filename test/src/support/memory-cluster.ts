import assert from 'node:assert/strict';
import { type Configuration, Dispatcher, type Handlers } from '@trunkline/dispatcher/internal';
import { type LinkEvents, OFFSET, readU32, type Transport, Type } from '@trunkline/proto/internal';
import { WHOLE_SHARE } from '../../../dispatcher/dist/cluster/membership/owner-table.js';
import type { Lease, LeaseEvents, LeaseStore } from '../../../dispatcher/dist/cluster/ports.js';
import type { ReloadReport } from '../../../dispatcher/dist/dispatcher.js';
import { joinCluster } from '../../../dispatcher/dist/join-cluster.js';
import type { Peer } from '../../../dispatcher/dist/peers/peer.js';
import { ClaimTable } from '../sim/claim-table.js';
import { ADDRESS, configure, MemoryDispatcher, NODE_SCHEME, noHandlers, type nothing } from './memory-dispatcher.js';
import { type MemoryLink, MemoryNetwork, type MemoryRuntime } from './memory-link.js';

type NodeName = 'owner' | 'edge';

/** Address of the owner's listener, to which the connections of providers are passed. */
const OWNER_ADDRESS = 'tcp://127.0.0.1:7399';
/** Long enough that membership timers are rare, and that a test which jumps in time fences no node. */
const LEASE_MS = 24 * 3_600_000;

/** Advertises providers for all codes at the owner and for none at the edge, and skips the ramp-up of a new node. */
const pinned = (lease: Lease): Lease => ({
  ...lease,
  codes: lease.node === 'owner' ? [0, 2 ** 32 - 1] : [],
  share: lease.share === 0 ? 0 : WHOLE_SHARE,
});

/** A lease store without latency or faults. */
class Leases {
  private readonly leases = new Map<string, { revision: number; lease: Lease }>();
  private readonly readers = new Set<LeaseEvents>();
  private revision = 0;
  readonly claims = new ClaimTable(() => this.runtime.clock.now());

  constructor(private readonly runtime: MemoryRuntime) {}

  connect(): LeaseStore {
    let reader: LeaseEvents;
    return {
      open: (events) => {
        reader = events;
        this.readers.add(events);
        events.onConnected();
        for (const [node, { revision, lease }] of this.leases) events.onLease(node, revision, lease);
        events.onComplete();
      },
      write: async (lease) => this.change(lease.node, pinned(lease)),
      remove: async (node) => void this.change(node, undefined),
      close: async () => void this.readers.delete(reader),
    };
  }

  private change(node: string, lease: Lease | undefined): number {
    const revision = ++this.revision;
    this.leases.delete(node);
    if (lease !== undefined) this.leases.set(node, { revision, lease });
    for (const reader of this.readers) this.runtime.later(() => reader.onLease(node, revision, lease));
    return revision;
  }
}

function configurationOf(node: NodeName, configuration: Configuration): Configuration {
  const section = { name: 'memory', node, nats: ['nats://127.0.0.1:4222'], home: 'owner' };
  const { cluster } = configure([], { cluster: section });
  return { ...configuration, cluster, ...(node === 'edge' && { dataDirectory: undefined }) };
}

/**
 * Two cluster nodes in place of a `MemoryDispatcher`. Providers connect to the owner, which owns every stream and stores
 * every queue. All other clients connect to the edge, which is `dispatcher`. Both kinds of client dial `ADDRESS`.
 */
export class MemoryCluster extends MemoryDispatcher {
  /** The option of the nodes that start from now on, in ms. */
  static maxLinkDelay = 2000;
  /** The clusters that were created since the list was last emptied. */
  static readonly created: MemoryCluster[] = [];
  private ownerNode!: Dispatcher;
  /** The network between the nodes. Static providers are not on it, so only the owner reaches them. */
  nodeNetwork: MemoryNetwork | undefined = undefined;
  /** Whether the edge has passed a request or a publish to the owner. */
  hasForwarded = false;

  constructor(configuration: Configuration, handlers: Handlers) {
    super(configuration, handlers);
    MemoryCluster.created.push(this);
  }

  protected override async launch(): Promise<void> {
    for (const node of ['owner', 'edge']) {
      this.nodeNetwork?.cut(NODE_SCHEME + node);
      this.nodeNetwork?.forget(NODE_SCHEME + node);
    }
    this.network.forget(OWNER_ADDRESS);
    const nodes = new MemoryNetwork(this.runtime, false);
    this.nodeNetwork = nodes;
    const leases = new Leases(this.runtime);
    const networkOf = (address: string) => (address.startsWith(NODE_SCHEME) ? nodes : this.network);
    this.ownerNode = await this.join('owner', leases, {
      listen: (address, events) =>
        address === ADDRESS
          ? this.network.listen(OWNER_ADDRESS, events)
          : networkOf(address).listen(address, this.watched(events)),
      dial: (address, events) => networkOf(address).dial(address, events),
    });
    // Waiting clients connect once the cluster has formed, just as they find a single dispatcher ready.
    const { promise: formed, resolve: open } = Promise.withResolvers<void>();
    this.dispatcher = await this.join('edge', leases, {
      listen: async (address, events) => {
        if (address !== ADDRESS) return networkOf(address).listen(address, events);
        const listener = formed.then(() => this.network.listen(address, events));
        return { address, close: async () => (await listener).close() };
      },
      dial: (address, events) => nodes.dial(address, events),
    });
    assert.notEqual(this.dispatcher.cluster!.routeTo('owner'), undefined, 'the edge is connected to the owner');
    open();
    await formed;
  }

  private async join(node: NodeName, leases: Leases, transport: Transport): Promise<Dispatcher> {
    const addresses = [NODE_SCHEME + node];
    const times = {
      lease: LEASE_MS,
      grace: LEASE_MS / 10,
      maxLinkDelay: MemoryCluster.maxLinkDelay,
      alone: 'keep',
    } as const;
    const stores = { members: leases.connect(), claims: leases.claims.connect() };
    const cluster = { node, version: '1', ...stores, listen: addresses, addresses, ...times };
    const options = this.options(configurationOf(node, this.configuration));
    const dispatcher = new Dispatcher({ ...options, transport, cluster, joinCluster });
    await dispatcher.start();
    await this.runtime.settle();
    assert.ok(dispatcher.isMember, `the ${node} has joined the cluster`);
    return dispatcher;
  }

  override get owner(): Dispatcher {
    return this.ownerNode;
  }

  /** Without live services, a provider only publishes to queues, and does so through the edge. */
  override get providerNetwork(): Transport {
    const { network, configuration } = this;
    if (configuration.services.length === 0) return network;
    return {
      listen: (address, events) => network.listen(address, events),
      dial: (address, events) => network.dial(address, events, OWNER_ADDRESS),
    };
  }

  override get sessions(): Peer[] {
    const linkOf = ({ session }: Peer) => session.link as MemoryLink;
    return [...this.owner.peers.values(), ...this.dispatcher.peers.values()]
      .filter((peer) => !linkOf(peer).label.includes(NODE_SCHEME))
      .sort((one, other) => linkOf(one).serial - linkOf(other).serial);
  }

  override reload(configuration: Configuration, handlers: Handlers = noHandlers): ReloadReport {
    const report = this.owner.reload(configurationOf('owner', configuration), handlers);
    this.dispatcher.reload(configurationOf('edge', configuration), handlers);
    return report;
  }

  override leftovers(): typeof nothing {
    const total = super.leftovers(this.dispatcher);
    for (const [name, count] of Object.entries(super.leftovers(this.owner))) total[name as keyof typeof total] += count;
    return total;
  }

  /** Wraps the owner's listener for other nodes, to notice requests and publishes. */
  private watched(events: LinkEvents): LinkEvents {
    return {
      onBatch: (link, batch) => {
        for (let at = 0; at < batch.length; at += readU32(batch, at)) {
          const type = batch[at + OFFSET.type];
          this.hasForwarded ||= type === Type.REQUEST || type === Type.PUBLISH;
        }
        events.onBatch(link, batch);
      },
      onDown: (link, reason) => events.onDown?.(link, reason),
      onStepEnd: () => events.onStepEnd?.(),
    };
  }

  /** Asserts that no subscriber has bypassed the link between the nodes. */
  assertRouting(): void {
    const { dispatcher: edge, owner } = this;
    for (const { totals, definition } of edge.registry.allServices()) {
      assert.equal(totals.opened + totals.received, 0, `the edge has owned a stream of service ${definition.name}`);
    }
    assert.equal([...edge.queues.all()].length, 0, 'the edge stores a queue');
    for (const { subscribers } of owner.registry.allServices()) {
      assert.equal(subscribers, 0, 'a subscriber is connected to the owner');
    }
  }
}
