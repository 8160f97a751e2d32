import { OFFSET, readU32, readU53 } from '@trunkline/proto';
import type { Upstream } from '../../providers/upstream.js';
import type { SpecialLane } from '../../streams/lane.js';
import type { StreamMember } from '../../streams/member.js';
import type { StreamClusterState } from '../../streams/placement.js';
import type { Stream } from '../../streams/stream.js';
import { isNode } from '../node-credentials.js';
import { GroupShares } from './group-shares.js';

/**
 * Size of a block of sequence numbers. Each new owner node of a stream starts a higher block, so sequence numbers never
 * decrease.
 */
export const TERM = 2 ** 32;

/** Whether two sequence numbers of a stream were assigned by different owner nodes. */
export const isOtherTerm = (one: number, other: number): boolean => Math.floor(one / TERM) !== Math.floor(other / TERM);

/** Returns the cluster state of a stream. The stream's service must be distributed across the cluster. */
export const clustered = (stream: Stream): ClusteredStream => stream.cluster as ClusteredStream;

const NO_NODES: readonly StreamMember[] = [];

/**
 * The cluster state of one stream. Tracks the subscribed nodes, the division of responses within subscriber groups, and
 * the owner node's sequence numbers.
 */
export class ClusteredStream implements StreamClusterState {
  nodes = NO_NODES;
  skipped = 0;
  private groupShares: GroupShares | undefined = undefined;

  constructor(private readonly stream: Stream) {}

  get shares(): GroupShares {
    this.groupShares ??= new GroupShares(this.stream, this);
    return this.groupShares;
  }

  countMember(member: StreamMember, change: 1 | -1): boolean {
    if (!isNode(member.peer)) {
      if (member.lane.isGroup) this.shares.membersChanged(member.lane as SpecialLane);
      return false;
    }
    this.nodes = change === 1 ? [...this.nodes, member] : this.nodes.filter((node) => node !== member);
    this.groupShares?.nodesChanged();
    return true;
  }

  /**
   * Called after the stream's owner node has changed. `upstream` is the subscription at the new owner, or undefined if
   * this node is the owner.
   */
  ownerChanged(upstream?: Upstream): void {
    this.groupShares?.begin(upstream);
  }

  /**
   * Advances the stream to a sequence number assigned by the owner node. `count` is the number of responses received.
   * Any other sequence numbers in between count as skipped.
   */
  reach(sequence: number, count = 0): void {
    const { stream } = this;
    if (sequence > stream.sequence && isOtherTerm(stream.sequence, sequence)) stream.markBoundary();
    const distance = Math.max(0, sequence - stream.sequence);
    this.skipped += distance - count;
    stream.sequence += distance;
  }

  /**
   * Advances the stream's sequence number to `sequence`. Subscribers that ask this node for the skipped responses are
   * told that those responses are no longer retained.
   */
  skipTo(sequence: number): void {
    const { stream } = this;
    if (sequence <= stream.sequence) return;
    this.reach(sequence);
    if (stream.history !== undefined) stream.history.dropped = sequence;
  }

  /** Delivers consecutive responses that the owner node has already numbered, counted and recorded. */
  receive(buffer: Uint8Array, start: number, end: number, count: number): void {
    let last = start;
    for (let at = start; at < end; at += readU32(buffer, at)) last = at;
    const sequence = readU53(buffer, last + OFFSET.sequence);
    if (isOtherTerm(readU53(buffer, start + OFFSET.sequence), sequence)) {
      // A snapshot can contain responses from two successive owner nodes. Deliver the responses one by one, so that the
      // owner change is reported at the right position.
      for (let at = start; at < end; at += readU32(buffer, at)) this.receive(buffer, at, at + readU32(buffer, at), 1);
      return;
    }
    this.reach(sequence, count);
    this.stream.deliver(buffer, start, end, count);
  }
}
