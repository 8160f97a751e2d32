import { OFFSET, readU32, readU53 } from '@trunkline/proto';
import type { Upstream } from '../../providers/upstream.js';
import type { SpecialLane } from '../../streams/lane.js';
import type { StreamMember } from '../../streams/member.js';
import type { StreamClusterState } from '../../streams/placement.js';
import type { Stream } from '../../streams/stream.js';
import { isNode } from '../node-credentials.js';
import { GroupShares } from './group-shares.js';

/** Size of the range of sequence numbers that each new owner starts, so that they never decrease across owners. */
export const TERM = 2 ** 32;

/** Whether two sequence numbers come from different owners. */
export const isOtherTerm = (one: number, other: number): boolean => Math.floor(one / TERM) !== Math.floor(other / TERM);

/** Returns the cluster state of a stream whose service has a placement. */
export const clustered = (stream: Stream): ClusteredStream => stream.cluster as ClusteredStream;

const NO_NODES: readonly StreamMember[] = [];

/** The cluster state of one stream: the nodes subscribed to it, its group shares and its owner's sequence numbers. */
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

  /** Called when the stream is requested again: from another node through `upstream`, or else from a provider. */
  ownerChanged(upstream?: Upstream): void {
    this.groupShares?.begin(upstream);
  }

  /** Advances the stream to at least the owner's `sequence`. `count` responses arrived with that sequence number. */
  reach(sequence: number, count = 0): void {
    const { stream } = this;
    if (sequence > stream.sequence && isOtherTerm(stream.sequence, sequence)) stream.markBoundary();
    const distance = Math.max(0, sequence - stream.sequence);
    this.skipped += distance - count;
    stream.sequence += distance;
  }

  /** Continues the stream after `sequence`. Earlier responses that this node lacks count as no longer retained. */
  skipTo(sequence: number): void {
    const { stream } = this;
    if (sequence <= stream.sequence) return;
    this.reach(sequence);
    if (stream.history !== undefined) stream.history.dropped = sequence;
  }

  /** Delivers a run of responses that the owner node has already numbered, counted and recorded. */
  receive(buffer: Uint8Array, start: number, end: number, count: number): void {
    let last = start;
    for (let at = start; at < end; at += readU32(buffer, at)) last = at;
    const sequence = readU53(buffer, last + OFFSET.sequence);
    if (isOtherTerm(readU53(buffer, start + OFFSET.sequence), sequence)) {
      // A snapshot can span two owners. Deliver it message by message to mark the boundary in the right place.
      for (let at = start; at < end; at += readU32(buffer, at)) this.receive(buffer, at, at + readU32(buffer, at), 1);
      return;
    }
    this.reach(sequence, count);
    this.stream.deliver(buffer, start, end, count);
  }
}
