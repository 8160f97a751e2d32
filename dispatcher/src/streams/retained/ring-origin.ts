// An upstream ring outlasts the edge's copy, which has other sequence numbers each time. An edge's epoch therefore carries
// the upstream position, so that a subscriber that resumes at another copy gets no event twice (PROTOCOL.md §22).
import { OFFSET, type payload, readU32, readU53, sameBytes, writeU32, writeU53 } from '@trunkline/proto/internal';
import { hashOf } from '../../core/hash.js';
import { servesEvents } from '../status/continuity.js';
import type { Stream } from '../stream.js';

/** Two positions that have the same responses behind them. Both numberings advance together until the next anchor. */
interface Anchor {
  readonly local: number;
  readonly upstream: number;
}

/** The end of an epoch: the hash of the upstream epoch, and the two positions of an anchor. */
const LOCAL_AT = 4;
const UPSTREAM_AT = 12;
const SUFFIX_BYTES = 20;

/** Each loss can add an anchor. A subscriber from before the oldest one receives the whole ring. */
const MAX_ANCHORS = 64;

/** Maps the sequence numbers of a relayed ring to those of one upstream epoch. */
export class RingOrigin {
  private readonly anchors: Anchor[] = [];
  /** The upstream minus the local sequence number since the last anchor. */
  private offset = Number.NaN;

  /** @param id The hash of the upstream epoch. */
  constructor(
    private readonly stream: Stream,
    readonly id: number,
  ) {}

  get isAnchored(): boolean {
    return this.anchors.length > 0;
  }

  /** Records that the stream has everything up to an upstream sequence number. */
  reach(upstream: number, local = this.stream.sequence): void {
    if (upstream - local === this.offset) return;
    this.offset = upstream - local;
    if (this.anchors.push({ local, upstream }) > MAX_ANCHORS) this.anchors.shift();
  }

  /** Call this before the stream numbers consecutive responses, of which the last begins at the offset `last`. */
  receive(batch: Uint8Array, start: number, last: number, count: number): void {
    let local = this.stream.sequence;
    if (readU53(batch, last + OFFSET.sequence) - local - count === this.offset) return;
    for (let at = start; at <= last; at += readU32(batch, at))
      this.reach(readU53(batch, at + OFFSET.sequence) - 1, local++);
  }

  /** The stream's epoch with the last anchor. */
  get epoch(): Uint8Array {
    const { epoch } = this.stream;
    const anchor = this.anchors.at(-1);
    if (anchor === undefined) return epoch;
    const extended = new Uint8Array(epoch.length + SUFFIX_BYTES);
    extended.set(epoch);
    writeU32(extended, epoch.length, this.id);
    writeU53(extended, epoch.length + LOCAL_AT, anchor.local);
    writeU53(extended, epoch.length + UPSTREAM_AT, anchor.upstream);
    return extended;
  }

  /** Translates a position in another copy of the upstream stream. Returns 0 if that is not possible. */
  translate({ epoch, sequence }: payload.Start): number {
    const at = this.stream.epoch.length;
    if (epoch.length !== at + SUFFIX_BYTES || readU32(epoch, at) !== this.id) return 0;
    const distance = sequence - readU53(epoch, at + LOCAL_AT);
    const upstream = readU53(epoch, at + UPSTREAM_AT) + distance;
    const index = this.anchors.findLastIndex((anchor) => anchor.upstream <= upstream);
    if (distance < 0 || index < 0) return 0;
    const anchor = this.anchors[index]!;
    return Math.min(anchor.local + upstream - anchor.upstream, this.anchors[index + 1]?.local ?? this.stream.sequence);
  }
}

/**
 * Called when an upstream dispatcher accepts a request. The numberings do not advance together behind a filter, and
 * the nodes of a cluster share their epoch.
 */
export function followOrigin(stream: Stream, upstreamEpoch: string, isFiltered: boolean): void {
  const id = hashOf(upstreamEpoch);
  if (isFiltered || stream.history?.isState !== false || !servesEvents(stream) || stream.cluster !== undefined)
    dropOrigin(stream);
  else if (stream.state.ringOrigin?.id !== id) stream.ensureState().ringOrigin = new RingOrigin(stream, id);
}

export function dropOrigin(stream: Stream): void {
  if (stream.state.ringOrigin !== undefined) stream.ensureState().ringOrigin = undefined;
}

/** Whether an epoch is the stream's, with or without an upstream position. */
export function isEpochOf({ epoch }: Stream, named: Uint8Array): boolean {
  const hasOrigin = named.length === epoch.length + SUFFIX_BYTES;
  return sameBytes(hasOrigin ? named.subarray(0, epoch.length) : named, epoch);
}
