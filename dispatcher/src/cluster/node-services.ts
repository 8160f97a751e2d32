import { OFFSET, readU32 } from '@trunkline/proto/internal';
import type { Peer } from '../peers/peer.js';
import type { Queues } from '../queues/index.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import type { Handovers } from './queues/proxy.js';
import { QueueNames } from './queues/queue-names.js';
import { RemoteQueues } from './queues/remote-queues.js';
import type { LinkSenders } from './rpc/link-senders.js';
import { NodeCalls } from './rpc/node-calls.js';
import { type NodeNetwork, NodeType } from './rpc/node-session.js';
import { Tunnels } from './rpc/tunnels.js';

interface QueuePlaces {
  /** Returns the other node that stores the queue with the given code. */
  homeOf(code: number): string | undefined;
  homes(): QueueHomes;
  localQueues(): Queues;
}

/** Bundles the traffic between nodes other than live streams: remote queues, RPC calls and AMQP tunnels. */
export class NodeServices {
  readonly queues: RemoteQueues;
  readonly calls: NodeCalls;
  readonly tunnels: Tunnels;
  readonly names: QueueNames;

  constructor(
    network: NodeNetwork,
    { homeOf, homes, localQueues }: QueuePlaces,
    handovers: Handovers,
    readonly senders: LinkSenders,
  ) {
    this.queues = new RemoteQueues(network, homeOf, homes, handovers, senders);
    this.calls = new NodeCalls(network, senders);
    this.tunnels = new Tunnels(network);
    this.names = new QueueNames({ network, calls: this.calls, handovers, homes, local: localQueues });
  }

  /** Handles consecutive RPC or tunnel messages from another node. */
  receive(peer: Peer, batch: Uint8Array, start: number, end: number): void {
    const { session } = peer;
    for (let at = start; at < end; at += readU32(batch, at)) {
      const message = batch.subarray(at, at + readU32(batch, at));
      if (message[OFFSET.type] === NodeType.CALL) void this.calls.receive(session, message);
      else if (message[OFFSET.type] === NodeType.QUEUE) this.queues.receiveName(peer, message);
      else this.tunnels.receive(session, message);
    }
  }

  /** Resumes sending to a peer that has granted flow-control credit or has become responsive again. */
  wake(peer: Peer): void {
    this.queues.wake(peer);
    this.calls.wake(peer.session);
    this.tunnels.wake(peer.session);
  }

  /** @param lost True if the session ended abruptly, without a BYE message. */
  closed(peer: Peer, lost: boolean): void {
    this.queues.closed(peer, lost);
    this.tunnels.closed(peer.session, peer.isInterrupted);
  }
}
