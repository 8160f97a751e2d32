import { readU32, sameBytes, writeU32 } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { SharedHistory } from '../../streams/placement.js';
import type { Registry } from '../../streams/registry.js';
import type { Stream } from '../../streams/stream.js';
import { bytesOf, type Membership } from '../membership/membership.js';
import { requestHash } from '../membership/owner-table.js';
import { clustered, TERM } from './clustered-stream.js';
import { NodeRelay } from './node-relay.js';

/**
 * A sequence number reported by a subscriber is ignored if it is more than this many blocks of 2^32 numbers (terms)
 * ahead of the cluster. Adopting such a number could exhaust the sequence numbers.
 */
const MAX_TERMS_AHEAD = 10_000;

/**
 * Ensures that a stream has the same epoch and sequence numbers on all nodes, and that the sequence numbers never
 * decrease (PROTOCOL.md M-134).
 */
export class ClusterHistory implements SharedHistory {
  /** Streams that this node owns and requests from providers. */
  private readonly taken = new WeakSet<Stream>();
  private ahead = new WeakMap<Stream, number>();
  /** Highest sequence number of any closed stream. */
  private highest = 0;
  private readonly epoch = new Uint8Array(12);

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly membership: Membership,
  ) {
    this.writeEpoch();
    membership.history.onRenamed = () => this.restart();
    membership.term.onNewEra = () => this.restart();
  }

  private writeEpoch(): void {
    const { epoch, membership } = this;
    epoch.set(bytesOf(membership.history.name));
    writeU32(epoch, 0, (readU32(epoch, 0) ^ membership.term.era) >>> 0);
  }

  epochOf({ code, params }: Pick<Stream, 'code' | 'params'>): Uint8Array {
    const { epoch } = this;
    const request = requestHash(code, params);
    for (let index = 0; index < 4; index++) epoch[8 + index] = request >>> (8 * index);
    return epoch;
  }

  isEpochOf(stream: Pick<Stream, 'code' | 'params'>, epoch: Uint8Array): boolean {
    return sameBytes(epoch, this.epochOf(stream));
  }

  /** Takes ownership of a stream. Its sequence numbers continue above those of all previous owners. */
  take(stream: Stream): void {
    if (this.taken.has(stream)) return;
    this.taken.add(stream);
    clustered(stream).ownerChanged();
    // Skip at least one number, so that every earlier position lies before the new upstream subscription.
    clustered(stream).restartAt(Math.max(this.membership.term.block * TERM, this.highest + 1, stream.sequence + 1));
    this.reached(stream, this.furthest(stream));
  }

  giveUp(stream: Stream): void {
    this.taken.delete(stream);
  }

  /** Remembers the sequence number of a closed stream, so that reopening the stream never reuses a number. */
  closed({ sequence }: Pick<Stream, 'sequence'>): void {
    if (sequence > this.highest) this.highest = sequence;
  }

  furthest(stream: Stream): number {
    return this.ahead.get(stream) ?? 0;
  }

  /**
   * Records a sequence number that a subscriber has seen. After a network partition, the stream's owner node must
   * continue above the numbers used on either side.
   */
  reached(stream: Stream, sequence: number): void {
    if (sequence <= stream.sequence) return;
    const { term, missedTerms } = this.membership;
    const block = Math.floor(sequence / TERM) + 1;
    if (block > term.block + missedTerms + MAX_TERMS_AHEAD) return;
    if (this.taken.has(stream)) {
      this.membership.raiseTerm(block);
      // Beyond the last block, the new era ends the stream instead.
      if (block <= term.block) clustered(stream).skipTo(block * TERM);
    } else if (sequence > this.furthest(stream)) {
      this.ahead.set(stream, sequence);
      for (const upstream of stream.upstreams) {
        const { relay } = upstream.provider;
        if (relay instanceof NodeRelay) relay.sendPosition(upstream);
      }
    }
  }

  /** Adopts new epochs, because the cluster restarted while this node was disconnected, or has begun a new era. */
  private restart(): void {
    this.endOutdated();
    this.highest = 0;
    this.ahead = new WeakMap();
    this.writeEpoch();
  }

  /**
   * Closes the streams whose sequence numbers belong to the old epochs, and disconnects their subscribers.
   * Only by reconnecting does a subscriber learn that the numbering has restarted.
   */
  private endOutdated(): void {
    // A handover in progress would otherwise number further streams below.
    this.core.bulkTasks.runUntil(() => false);
    // An owner may already have admitted the request of a pending stream under the old epoch.
    const isNumbered = ({ sequence, status, upstreams }: Stream) =>
      sequence > 0 || status !== 'pending' || upstreams.length > 0;
    const outdated = [...this.registry.allStreams()].filter(
      (stream) => stream.service.placement !== undefined && isNumbered(stream),
    );
    const peers = new Set(
      outdated.flatMap((stream) => [...stream.allLanes()].flatMap(({ members }) => members.map(({ peer }) => peer))),
    );
    for (const { session } of peers) session.close('SESSION_LOST', 'the cluster has restarted with a new epoch', true);
    this.core.bulkTasks.runUntil(() => false);
    for (const stream of outdated) stream.close();
  }
}
