import {
  Flag,
  messageKey,
  OFFSET,
  type payload,
  readU32,
  readU53,
  singleMessage,
  Type,
  writeU53,
} from '@trunkline/proto/internal';
import type { Ending, Upstream } from '../../providers/upstream.js';
import { endOne } from '../../streams/delivery/announcements.js';
import type { SpecialLane } from '../../streams/delivery/lane.js';
import type { StreamMember } from '../../streams/delivery/member.js';
import type { StreamClusterState } from '../../streams/placement.js';
import { dropPushedValue } from '../../streams/pushed.js';
import type { Recorder } from '../../streams/recorder.js';
import { forgetLastEvent, reportGap, reportLoss } from '../../streams/status/continuity.js';
import { markBoundary } from '../../streams/status/stream-status.js';
import type { Stream } from '../../streams/stream.js';
import { isNode } from '../node-credentials.js';
import { GroupShares } from './group-shares.js';
import { NodeProvider } from './node-provider.js';
import type { NodeRelay } from './node-relay.js';

/**
 * Size of a block of sequence numbers. Each new owner node of a stream starts a higher block, so sequence numbers never
 * decrease.
 */
export const TERM = 2 ** 32;

/** Whether two sequence numbers of a stream were assigned by different owner nodes. */
export const isOtherTerm = (one: number, other: number): boolean => Math.floor(one / TERM) !== Math.floor(other / TERM);

/** Returns the cluster state of a stream. The stream's service must be distributed across the cluster. */
export const clustered = (stream: Stream): ClusteredStream => stream.cluster as ClusteredStream;

/** Error returned to a node that requests a stream from the wrong owner node. */
export const NOT_OWNER: Ending = { code: 'NOT_PROVIDED', message: 'another node owns the request', retryable: true };

const NO_NODES: readonly StreamMember[] = [];

/**
 * The cluster state of one stream. Tracks the subscribed nodes, the division of responses within subscriber groups, and
 * the owner node's sequence numbers.
 */
export class ClusteredStream implements StreamClusterState {
  nodes = NO_NODES;
  skipped = 0;
  continuousSince = 0;
  /** Number of local subscribers with the overflow policy `block`. */
  blocking = 0;
  /** Sequence number up to which the retained keys were deleted after a provider restart, or 0. */
  forgottenUpTo = 0;
  /** The sequence numbers of the rows that other nodes have contributed, by key. */
  private inherited: Map<string, number> | undefined = undefined;
  private groupShares: GroupShares | undefined = undefined;

  constructor(
    private readonly stream: Stream,
    private readonly recorder: Recorder,
  ) {}

  get shares(): GroupShares {
    this.groupShares ??= new GroupShares(this.stream, this);
    return this.groupShares;
  }

  reviewGroup({ lane }: StreamMember): void {
    if (lane.isGroup) this.shares.membersChanged(lane as SpecialLane);
  }

  countMember(member: StreamMember, change: 1 | -1): boolean {
    if (!isNode(member.peer)) {
      this.reviewGroup(member);
      if (member.overflow === 'block') this.countBlocking(change);
      return false;
    }
    this.nodes = change === 1 ? [...this.nodes, member] : this.nodes.filter((node) => node !== member);
    this.groupShares?.nodesChanged();
    if (change === 1) this.recorder.owned(this.stream);
    return true;
  }

  dismissNodes(): void {
    for (const node of this.nodes) endOne(node, NOT_OWNER);
  }

  /** Tells the owner node when the first subscriber with the policy `block` joins and when the last one leaves. */
  private countBlocking(change: 1 | -1): void {
    this.blocking += change;
    if (this.blocking !== (change === 1 ? 1 : 0)) return;
    for (const upstream of this.stream.upstreams) {
      const { provider } = upstream;
      if (provider instanceof NodeProvider) (provider.relay as NodeRelay).sendBlocking(upstream, this.blocking);
    }
  }

  accepted(member: StreamMember, { sequence }: payload.Start): void {
    if (sequence > 0 && this.forgottenUpTo > 0 && isNode(member.peer)) this.sendForgotten(member);
  }

  /** Numbers and delivers a row of an earlier owner, which has already counted and recorded it. */
  inherit(row: Uint8Array): void {
    const { stream } = this;
    writeU53(row, OFFSET.sequence, ++stream.sequence);
    this.inherited ??= new Map();
    this.inherited.set(messageKey(row, 0), stream.sequence);
    stream.deliver(row, 0, row.length, 1);
  }

  inheritedKeys(): string[] {
    const { history } = this.stream;
    return [...(this.inherited ?? [])].flatMap(([key, sequence]) => {
      const row = history?.find(key);
      return row?.sequence === sequence && sequence > history!.restartedAt && !row.isRemoval ? key : [];
    });
  }

  keysForgotten(upTo: number): void {
    this.inherited = undefined;
    this.forgottenUpTo = upTo;
    for (const node of this.nodes) if (node.answered) this.sendForgotten(node);
  }

  private sendForgotten(node: StreamMember): void {
    const { code, lane } = node;
    const sequence = this.forgottenUpTo;
    node.sendControl(singleMessage({ type: Type.POSITION, flags: Flag.REMOVED, code, line: lane.line, sequence }));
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
    if (sequence > stream.sequence && isOtherTerm(stream.sequence, sequence))
      this.interrupt(sequence - (sequence % TERM));
    const distance = Math.max(0, sequence - stream.sequence);
    this.skipped += distance - count;
    if (distance > count && stream.status !== 'pending') stream.ensureContinuity().skippedUpTo = sequence;
    stream.sequence += distance;
  }

  /** Continues the stream after `sequence` with a new upstream subscription. */
  restartAt(sequence: number): void {
    this.stream.completeness?.invalidate();
    this.interrupt(sequence);
    this.recorder.owned(this.stream);
    if (this.stream.history !== undefined) this.stream.history.dropped = sequence;
  }

  rewound(): void {
    this.skipped = this.stream.sequence;
    this.continuousSince = this.stream.sequence;
  }

  /** Skips to `sequence`, and reports that an unknown number of responses was missed before it. */
  private interrupt(sequence: number): void {
    const { stream } = this;
    if (stream.status !== 'pending') {
      reportGap(stream, { count: 0, first: stream.sequence + 1, last: sequence, reason: 'history' });
      markBoundary(stream);
      this.recorder.interrupted(stream);
    }
    this.inherited = undefined;
    this.skipped += sequence - stream.sequence;
    stream.sequence = sequence;
    dropPushedValue(stream);
    forgetLastEvent(stream);
    // The new owner calls the provider's handler again.
    if (stream.history !== undefined) stream.history.restartedAt = sequence;
    this.continuousSince = Math.max(this.continuousSince, sequence);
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
    const first = readU53(buffer, start + OFFSET.sequence);
    // A ring replaces nothing, so a missing sequence number is a loss.
    const isRing = this.stream.history?.isState === false;
    if (isOtherTerm(first, sequence) || (isRing && sequence - first >= count)) {
      // A snapshot can span a loss or a change of owner. Deliver its responses one by one, so that either is reported at
      // the right position.
      for (let at = start; at < end; at += readU32(buffer, at)) this.receive(buffer, at, at + readU32(buffer, at), 1);
      return;
    }
    if (isRing && first > this.stream.sequence + 1) this.loseUpTo(first - 1);
    this.reach(sequence, count);
    this.stream.deliver(buffer, start, end, count);
  }

  /** Reports the responses of the current owner node that are missing up to a sequence number. */
  private loseUpTo(last: number): void {
    const { stream } = this;
    this.reach(last - (last % TERM));
    if (last > stream.sequence && stream.status !== 'pending') reportLoss(stream, 0, 'history', last);
    else this.noteMissing(last);
  }

  snapshotEnded(sequence: number): void {
    this.noteMissing(sequence);
    this.reach(sequence);
  }

  /** Records a loss within or after the part of a ring that has been copied, so that its snapshots report a gap. */
  private noteMissing(last: number): void {
    const { history, sequence } = this.stream;
    if (last > sequence && history?.isState === false && history.hasValues)
      this.stream.ensureContinuity().lostUpTo = last;
  }
}
