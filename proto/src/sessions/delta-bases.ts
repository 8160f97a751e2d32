import { applyDelta } from '../wire/fossil-delta.js';
import { bodyStart, OFFSET, readU32, readU53, writeU32 } from '../wire/header.js';
import { ALL_SLOTS } from '../wire/header-values.js';

/**
 * What a DELTA message asks for in its `generation` field (PROTOCOL.md §35).
 * @internal
 */
export const DeltaStep = {
  /** Keep the body of the next response in the slot. */
  KEEP: 1,
  /** The body of the next response is a delta against the slot, which then keeps the result. */
  APPLY: 2,
  /** Empty the slot, or with slot 0 all slots of the line. */
  DROP: 3,
} as const;

/**
 * Maximum size of the bases that the receiver of one session keeps, in bytes. Each counts with `BASE_OVERHEAD` more.
 * @internal
 * @limit Values that a session keeps as the bases of deltas | {bytes} | The value is sent whole.
 */
export const MAX_SESSION_BASES = 32 * 1024 * 1024;
/** @internal */
export const BASE_OVERHEAD = 96;

interface Base {
  /** The low 32 bits of the response's sequence number. */
  readonly sequence: number;
  readonly body: Uint8Array;
}

/** The receiving side of deltas: the values against which the peer encodes later responses. */
export class DeltaBases {
  /** The step for the next response, or 0. */
  step = 0;
  private line = 0;
  private slot = 0;
  private baseSequence = 0;
  private readonly lines = new Map<number, Map<number, Base>>();
  private bytes = 0;

  /** Handles a DELTA message. */
  announce(batch: Uint8Array, at: number): void {
    this.line = readU32(batch, at + OFFSET.line);
    this.slot = readU53(batch, at + OFFSET.sequence);
    this.baseSequence = readU32(batch, at + OFFSET.code);
    this.step = readU32(batch, at + OFFSET.generation);
    if (this.step !== DeltaStep.DROP) return;
    this.step = 0;
    const slots = this.lines.get(this.line);
    if (slots === undefined) return;
    for (const slot of this.slot === ALL_SLOTS ? slots.keys() : [this.slot]) this.drop(slots, slot);
    if (slots.size === 0) this.lines.delete(this.line);
  }

  private drop(slots: Map<number, Base>, slot: number): void {
    const base = slots.get(slot);
    if (base !== undefined) this.bytes -= base.body.length + BASE_OVERHEAD;
    slots.delete(slot);
  }

  /** Returns the whole form of the response that a DELTA has announced, or undefined if it cannot be rebuilt. */
  take(response: Uint8Array, maxMessage: number): Uint8Array | undefined {
    const { step, line, slot } = this;
    this.step = 0;
    const slots = this.lines.get(line) ?? new Map<number, Base>();
    const body = bodyStart(response, 0);
    let whole: Uint8Array | undefined = response;
    if (step === DeltaStep.APPLY) {
      const base = slots.get(slot);
      // After a lost batch the slot holds an earlier value, and the format's checksum is too weak to rule that out.
      if (base?.sequence !== this.baseSequence) return undefined;
      whole = applyDelta(base.body, response.subarray(body), body, maxMessage);
      if (whole === undefined) return undefined;
      whole.set(response.subarray(0, body));
      writeU32(whole, OFFSET.length, whole.length);
    }
    this.drop(slots, slot);
    // A handler may modify the body that it receives.
    this.lines.set(line, slots.set(slot, { sequence: readU32(whole, OFFSET.sequence), body: whole.slice(body) }));
    this.bytes += whole.length - body + BASE_OVERHEAD;
    return this.bytes > MAX_SESSION_BASES ? undefined : whole;
  }
}
