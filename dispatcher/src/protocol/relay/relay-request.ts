import { keyBytes, payload } from '@trunkline/proto';
import type { Upstream } from '../../providers/upstream.js';
import { Stream } from '../../streams/stream.js';

const NO_EPOCH = new Uint8Array(0);
const { KEPT, LIVE, AFTER } = payload.StartFrom;

/** One request at another dispatcher, with its position in the history there. */
export class RelayRequest {
  readonly id: number;
  /** Line id at the other dispatcher; 0 until it has answered. */
  line = 0;
  /** The history that `sequence` belongs to; empty: none is known. */
  epoch = '';
  /** Up to here everything came. */
  sequence = 0;
  /** Number of the last response, where the other dispatcher counts them (PROTOCOL.md §18.4); 0: unknown. */
  private count = 0;
  /** What is kept there is under way. */
  reading = false;
  /** The other dispatcher has lost its source. */
  stale = false;
  /** The stream goes on from another provider: nobody knows what came in between. */
  private blind = false;

  /** The generation of the stream that the position is for. */
  generation: number;

  constructor(readonly upstream: Upstream) {
    this.id = upstream.generation;
    this.generation = this.id;
  }

  /**
   * Where reading begins.
   * @param place where the stream was in the session before @param isNew nobody was answered yet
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
    // values are there again in their newest state; events would come twice
    const isState = mode === 'last' || mode === 'lastPerKey';
    this.blind = !isNew && !isState;
    return { from: isState || (isNew && mode === 'ring') ? KEPT : LIVE, sequence: 0, epoch: NO_EPOCH, count: 0 };
  }

  /** It was accepted. Returns whether responses may be missing that no GAP tells of. */
  begin({ epoch, snapshot, status, count }: payload.KeyedAccepted, joined: number): boolean {
    const isOther = this.epoch !== '' && this.epoch !== epoch;
    // neither history has had a response
    const isLost = this.blind || (isOther && this.sequence + joined > 0);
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

  /** Responses were lost on the way. */
  missed({ count, last, reason }: payload.Gap): void {
    this.moveTo(last);
    if (this.count > 0 && reason !== 'history') this.count += count;
    const { stream } = this.upstream;
    if (stream instanceof Stream) stream.upstreamMissed(count);
  }

  /** All that is kept has come. */
  complete(sequence: number): void {
    this.reading = false;
    this.moveTo(sequence);
  }
}
