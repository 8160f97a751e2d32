import { OFFSET, readU32 } from '@trunkline/proto';
import type { Peer } from '../peers/peer.js';
import { RemoteQueues } from './queues/remote-queues.js';
import { NodeCalls } from './rpc/node-calls.js';
import { type NodeDialling, NodeType } from './rpc/node-session.js';
import { Tunnels } from './rpc/tunnels.js';

/** All that goes between this node and the others beside live streams. */
export class NodeServices {
  readonly queues: RemoteQueues;
  readonly calls: NodeCalls;
  readonly tunnels: Tunnels;

  /** @param homeOf the other node that has the queue with a code */
  constructor(dialling: NodeDialling, homeOf: (code: number) => string | undefined) {
    this.queues = new RemoteQueues(dialling, homeOf);
    this.calls = new NodeCalls(dialling);
    this.tunnels = new Tunnels(dialling);
  }

  /** Handles messages of another node that have a `NodeType`. */
  receive({ session }: Peer, batch: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; at += readU32(batch, at)) {
      const message = batch.subarray(at, at + readU32(batch, at));
      if (message[OFFSET.type] === NodeType.CALL) void this.calls.receive(session, message);
      else this.tunnels.receive(session, message);
    }
  }

  /** A peer takes more than before, or nothing. */
  wake(peer: Peer): void {
    this.queues.wake(peer);
    this.calls.wake(peer.session);
    this.tunnels.wake(peer.session);
  }

  /** @param lost the peer has not said BYE */
  closed(peer: Peer, lost: boolean): void {
    this.queues.closed(peer, lost);
    this.tunnels.closed(peer.session);
  }
}
