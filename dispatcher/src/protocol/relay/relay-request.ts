import { keyBytes, payload } from '@trunkline/proto';
import type { Upstream } from '../../providers/upstream.js';
import { Stream } from '../../streams/stream.js';

const NO_EPOCH = new Uint8Array(0);
const { KEPT, LIVE, AFTER } = payload.StartFrom;

/** A subscription at an upstream dispatcher, with its position in that dispatcher's stream. */
export class RelayRequest {
  readonly id: number;
  /** Line ID at the upstream dispatcher, or 0 until the request is accepted. */
  line = 0;
  /** The epoch to which `sequence` refers. Empty if unknown. */
  epoch = '';
  /** Sequence number up to which all responses have been received. */
  sequence = 0;
  /**
   * Delivery count of the last response, if the upstream dispatcher counts deliveries (PROTOCOL.md §18.4), or else 0.
   */
  private count = 0;
  /** Whether the upstream dispatcher is still sending its snapshot. */
  reading = false;
  /** Whether the upstream dispatcher reports the stream as stale. */
  stale = false;
  /** True after a failover from another provider, when an unknown number of responses may have been missed. */
  private mayHaveMissed = false;

  /** The local stream generation to which the position belongs. */
  generation: number;

  constructor(readonly upstream: Upstream) {
    this.id = upstream.generation;
    this.generation = this.id;
  }

  /**
   * Returns the start position for the REQUEST.
   * @param place The request from the previous session, if the stream can resume.
   * @param isNew True if no local subscriber has been accepted yet.
   */
  startFrom(place: RelayRequest | undefined, isNew: boolean): payload.Start {
    if (place !== undefined) {
      const { epoch, sequence, count } = place;
      this.epoch = epoch;
      this.sequence = sequence;
      this.count = count;
      this.generation = place.generation;
      return { from: AFTER, sequence, epoch: keyBytes(epoch), count };
    }
    const { mode } = this.upstream.stream.service.definition.keep;
    // A snapshot of latest values is safe to fetch again, but a ring of events would produce duplicates.
    const isState = mode === 'last' || mode === 'lastPerKey';
    this.mayHaveMissed = !isNew && !isState;
    return { from: isState || (isNew && mode === 'ring') ? KEPT : LIVE, sequence: 0, epoch: NO_EPOCH, count: 0 };
  }

  /** Handles ACCEPTED. Returns true if responses may have been lost without a GAP. */
  begin({ epoch, snapshot, status, count }: payload.KeyedAccepted, joined: number): boolean {
    const isOther = this.epoch !== '' && this.epoch !== epoch;
    // An epoch change loses nothing if neither epoch has had a response.
    const isLost = this.mayHaveMissed || (isOther && this.sequence + joined > 0);
    if (isOther) this.sequence = 0;
    this.generation = this.id;
    this.epoch = epoch;
    this.reading = snapshot;
    this.stale = status === 'stale';
    this.count = count;
    if (!snapshot) this.sequence = joined;
    return isLost;
  }

  moveTo(sequence: number): void {
    if (sequence > this.sequence) this.sequence = sequence;
  }

  received(sequence: number, count: number): void {
    this.moveTo(sequence);
    if (this.count > 0 && !this.reading) this.count += count;
  }

  /** Handles a GAP from the upstream dispatcher. */
  missed({ count, last, reason }: payload.Gap): void {
    this.moveTo(last);
    if (this.count > 0 && reason !== 'history') this.count += count;
    const { stream } = this.upstream;
    if (stream instanceof Stream) stream.upstreamMissed(count);
  }

  /** Handles the end of the snapshot. */
  complete(sequence: number): void {
    this.reading = false;
    this.moveTo(sequence);
  }
}
