import { sameBytes } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { SharedHistory } from '../../streams/placement.js';
import type { Registry } from '../../streams/registry.js';
import type { Stream } from '../../streams/stream.js';
import { bytesOf, type Membership } from '../membership/membership.js';
import { hashOf } from '../membership/owner-table.js';
import { clustered, isOtherTerm, TERM } from './clustered-stream.js';
import { NodeRelay } from './node-relay.js';

/** No part of a cluster is so many terms ahead of another one. A sequence that says so is a mistake, and would use them up. */
const MAX_TERMS_AHEAD = 10_000;

/** The epochs and sequences of streams, which are the same on all nodes and never fall (PROTOCOL.md M-134). */
export class ClusterHistory implements SharedHistory {
  readonly isOtherTerm = isOtherTerm;
  /** Streams for which this node asks providers. */
  private readonly taken = new WeakSet<Stream>();
  private readonly ahead = new WeakMap<Stream, number>();
  /** Highest sequence of the streams that were closed. */
  private highest = 0;
  private readonly epoch = new Uint8Array(12);

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly membership: Membership,
  ) {
    this.epoch.set(bytesOf(membership.history.name));
    membership.history.onRenamed = () => this.renamed();
  }

  epochOf({ code, params }: Pick<Stream, 'code' | 'params'>): Uint8Array {
    const { epoch } = this;
    const request = hashOf(`${code} ${params}`);
    for (let index = 0; index < 4; index++) epoch[8 + index] = request >>> (8 * index);
    return epoch;
  }

  isEpochOf(stream: Pick<Stream, 'code' | 'params'>, epoch: Uint8Array): boolean {
    return sameBytes(epoch, this.epochOf(stream));
  }

  /** The stream is asked for here from now on: its sequences begin behind all that another owner gave. */
  take(stream: Stream): void {
    if (this.taken.has(stream)) return;
    this.taken.add(stream);
    clustered(stream).ownerChanged();
    clustered(stream).skipTo(Math.max(this.membership.term * TERM, this.highest));
    this.reached(stream, this.furthest(stream));
  }

  giveUp(stream: Stream): void {
    this.taken.delete(stream);
  }

  /** Who opens the stream again must not get a sequence twice. */
  closed({ sequence }: Stream): void {
    if (sequence > this.highest) this.highest = sequence;
  }

  furthest(stream: Stream): number {
    return this.ahead.get(stream) ?? 0;
  }

  /** Another part of the cluster may have gone on while this one did: the owner goes on behind both. */
  reached(stream: Stream, sequence: number): void {
    if (sequence <= stream.sequence) return;
    const term = Math.floor(sequence / TERM) + 1;
    if (term > this.membership.term + MAX_TERMS_AHEAD) return;
    if (this.taken.has(stream)) {
      this.membership.raiseTerm(term);
      clustered(stream).skipTo(term * TERM);
    } else if (sequence > this.furthest(stream)) {
      this.ahead.set(stream, sequence);
      for (const upstream of stream.upstreams) {
        const { relay } = upstream.provider;
        if (relay instanceof NodeRelay) relay.tellFurthest(upstream);
      }
    }
  }

  /** The cluster has begun anew while this node was out of it. */
  private renamed(): void {
    this.endOutdated();
    this.highest = 0;
    this.epoch.set(bytesOf(this.membership.history.name));
  }

  /** Its streams belong to no history any more, and subscribers learn of another epoch only in another session. */
  private endOutdated(): void {
    const outdated = [...this.registry.allStreams()].filter(
      (stream) => stream.service.placement !== undefined && (stream.sequence > 0 || stream.status !== 'pending'),
    );
    const peers = new Set(
      outdated.flatMap((stream) => [...stream.allLanes()].flatMap(({ members }) => members.map(({ peer }) => peer))),
    );
    for (const { session } of peers) session.close('SESSION_LOST', 'the cluster has begun anew', true);
    this.core.massEvents.runUntil(() => false);
    for (const stream of outdated) stream.close();
  }
}
