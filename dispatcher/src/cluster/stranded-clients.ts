import { LeaveCause, NO_SERVICE, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Peer } from '../peers/peer.js';
import { Consumer } from '../protocol/consumer.js';
import { StreamMember } from '../streams/delivery/member.js';
import type { Stream } from '../streams/stream.js';
import type { ClusterHost } from './cluster-node.js';
import type { Membership } from './membership/membership.js';
import { isNode } from './node-credentials.js';
import type { RemoteQueues } from './queues/remote-queues.js';

/** Interval at which a node that is cut off reviews its clients, in ms. */
const TICK_MS = 500;
/** A client is asked again after a quarter of the time since it was first asked, within these bounds, in ms. */
const MIN_INTERVAL_MS = 1000;
const MAX_INTERVAL_MS = 30_000;
/** Time within which a client moves when asked, in ms. The SDKs wait 10 seconds for another node. */
const MOVE_MS = 12_000;

/**
 * How a part of a session fares at a node that is cut off.
 * - `waiting`: it gets nothing here.
 * - `isolated`: it runs here, but without the rest of the cluster.
 * - `served`: it works here as at any other node.
 * - `bound`: it uses a queue that is stored only on this side of the partition, or holds jobs that it can still finish.
 */
type Use = 'waiting' | 'isolated' | 'served' | 'bound';

/**
 * Sends clients away from a node whose lease has expired (PROTOCOL.md §23.3). The node cannot tell a partition from an
 * outage of NATS for all nodes, so it leaves the decision to the clients, which can ask the other nodes.
 */
export class StrandedClients implements TimerOwner {
  private readonly timer = new Timer(this);
  private asked = new WeakMap<Peer, { readonly first: number; readonly next: number }>();
  private cutOffAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly host: ClusterHost,
    private readonly membership: Membership,
    private readonly queues: RemoteQueues,
    private readonly lease: number,
  ) {}

  /** Whether clients may move here. The first node to recover from an outage of NATS must not draw all of them. */
  get takesClients(): boolean {
    return this.membership.isInContact && this.host.core.now() - this.cutOffAt > this.lease / 2;
  }

  onTimer(): void {
    const { core, peers } = this.host;
    core.context.timers.start(this.timer, TICK_MS);
    if (core.isDraining || !this.membership.isAlone) return;
    if (core.now() - this.cutOffAt > this.lease) this.asked = new WeakMap();
    this.cutOffAt = core.now();
    core.bulkTasks.each([...peers.values()].values(), (peer) => this.review(peer));
  }

  private review(peer: Peer): void {
    const { session } = peer;
    if (peer.login === undefined || isNode(peer) || session.link.http !== undefined || session.state !== 'open') return;
    const now = this.host.core.now();
    const { first = now, next = now } = this.asked.get(peer) ?? {};
    if (now < next) return;
    const uses = new Set(this.usesOf(peer));
    if (uses.has('bound') || !(uses.has('waiting') || uses.has('isolated'))) return;
    if (session.peerHas('move')) {
      const interval = Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, (now - first) / 4));
      this.asked.set(peer, { first, next: now + interval });
      peer.mayMoveUntil = now + MOVE_MS;
      session.send({ type: Type.AGAIN, code: NO_SERVICE, sequence: LeaveCause.CUT_OFF });
    } else if (uses.size === 1 && uses.has('waiting') && now - peer.since > this.lease / 2) {
      // Any other client moves only when its session ends, so it must have nothing to lose.
      peer.isInterrupted = true;
      session.close('SESSION_LOST', 'this node is cut off from its cluster', true);
    }
  }

  private *usesOf(peer: Peer): Generator<Use> {
    const { anyHome, main } = this.host.homes();
    if (peer.provider !== undefined) yield 'isolated';
    for (const { node, isUnavailable } of this.queues.homesOf(peer))
      yield isUnavailable ? 'waiting' : node === anyHome ? 'isolated' : 'bound';
    const local = anyHome !== undefined && main === undefined ? 'isolated' : 'bound';
    if (this.host.queuesHost.queueMessages.hasPublishedLocally(peer)) yield local;
    for (const reader of peer.consumers.values()) {
      if (reader instanceof Consumer) yield local;
      else if (reader.code === 0) yield 'served';
      // A remote consumer is removed when its home becomes unavailable.
      else if (reader.groupName !== undefined && reader.inFlightCount) yield 'bound';
    }
    for (const member of peer.requests.values())
      yield member instanceof StreamMember ? useOf(member.lane.stream) : 'served';
  }

  stop(): void {
    this.host.core.context.timers.stop(this.timer);
  }
}

function useOf({ isSourceStale, served, status }: Stream): Use {
  // The source may fail only here, or at every node.
  if (isSourceStale) return 'isolated';
  return served && status !== 'stale' ? 'served' : 'waiting';
}
