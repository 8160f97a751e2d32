import {
  ALL_SLOTS,
  BASE_OVERHEAD,
  bodyStart,
  DeltaStep,
  Flag,
  HEADER_BYTES,
  MAX_SESSION_BASES,
  messageKey,
  OFFSET,
  readU32,
  type Session,
  Type,
  writeHeader,
  writeU32,
} from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Base } from '../../core/delta-store.js';
import { MIB } from '../../options/units.js';
import type { OutboxPort } from './outbox-port.js';

/** The sizes of the bodies for which deltas are used, in bytes. */
const MIN_BODY = 256;
/** @commonLimit Body that is sent as a delta | {bytes MIN_BODY} to {bytes} | The value is sent whole. */
const MAX_BODY = 4 * MIB;

/** A stream whose responses are sent as deltas. A table has one base per key, and any other stream has one in all. */
export interface DeltaStream {
  readonly isTable: boolean;
}

interface Slot {
  readonly number: number;
  base: Base;
}

/**
 * Sends one session's responses as deltas against the values that this session has received, so that a delta never
 * depends on a response that was filtered out, replaced or lost (PROTOCOL.md §35).
 */
export class DeltaSender {
  /** The slots of the client, by line ID and key. */
  private readonly lines = new Map<number, Map<string, Slot>>();
  private lastSlot = 0;
  /** The size of the client's slots, as the client counts it. */
  private bytes = 0;

  constructor(
    private readonly session: Pick<Session, 'send'>,
    private readonly core: Core,
  ) {}

  send(port: OutboxPort, stream: DeltaStream, buffer: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; at += readU32(buffer, at)) this.sendOne(port, stream, buffer, at);
  }

  private sendOne(port: OutboxPort, stream: DeltaStream, buffer: Uint8Array, at: number): void {
    const { deltas, counters } = this.core;
    const line = readU32(buffer, at + OFFSET.line);
    const end = at + readU32(buffer, at);
    const body = bodyStart(buffer, at);
    const size = end - body;
    const isLast = (buffer[at + OFFSET.flags]! & (Flag.FINAL | Flag.REMOVED)) !== 0;
    const next = isLast || size < MIN_BODY || size > MAX_BODY ? undefined : deltas.hold(stream, buffer, at);
    if (next === undefined) {
      if (this.lines.has(line)) this.drop(line, stream.isTable ? messageKey(buffer, at) : '');
      port.sendData(buffer, at, end, 1);
      return;
    }
    const key = stream.isTable ? next.key : '';
    const held = this.lines.get(line)?.get(key)?.base;
    if (this.bytes + size - (held?.bodyLength ?? -BASE_OVERHEAD) > MAX_SESSION_BASES) {
      counters.deltasOverLimit++;
      this.forgetAll();
    }
    const slot = this.lines.get(line)?.get(key);
    const delta = slot && deltas.between(slot.base, next);
    const code = (slot?.base.sequence ?? 0) % 2 ** 32;
    const sequence = this.fill(line, key, slot, next);
    if (delta === undefined) {
      this.session.send({ type: Type.DELTA, line, sequence, generation: DeltaStep.KEEP });
      port.sendData(buffer, at, end, 1);
      return;
    }
    // One buffer is one batch. If the announcement could be lost alone, the delta would be taken for a body.
    const both = this.core.allocate(HEADER_BYTES + body - at + delta.length);
    writeHeader(both, 0, HEADER_BYTES, { type: Type.DELTA, code, line, sequence, generation: DeltaStep.APPLY });
    both.set(buffer.subarray(at, body), HEADER_BYTES);
    both.set(delta, both.length - delta.length);
    writeU32(both, HEADER_BYTES + OFFSET.length, both.length - HEADER_BYTES);
    port.sendData(both, 0, both.length, 2, end - at);
    counters.deltaSavedBytes += size - delta.length;
  }

  /** Records the new value of a slot, and returns the slot's number. */
  private fill(line: number, key: string, slot: Slot | undefined, base: Base): number {
    this.bytes += base.bodyLength + BASE_OVERHEAD;
    if (slot === undefined) {
      const slots = this.lines.get(line) ?? new Map<string, Slot>();
      this.lines.set(line, slots.set(key, { number: ++this.lastSlot, base }));
      return this.lastSlot;
    }
    this.release(slot);
    slot.base = base;
    return slot.number;
  }

  private release({ base }: Slot): void {
    this.bytes -= base.bodyLength + BASE_OVERHEAD;
    this.core.deltas.release(base);
  }

  private drop(line: number, key: string): void {
    const slots = this.lines.get(line)!;
    const slot = slots.get(key);
    if (slot === undefined) return;
    this.release(slot);
    slots.delete(key);
    if (slots.size === 0) this.lines.delete(line);
    this.session.send({ type: Type.DELTA, line, sequence: slot.number, generation: DeltaStep.DROP });
  }

  /** Frees the values of a subscription, here and at the client. */
  forget(line: number): void {
    const slots = this.lines.get(line);
    if (slots === undefined) return;
    for (const slot of slots.values()) this.release(slot);
    this.lines.delete(line);
    this.session.send({ type: Type.DELTA, line, sequence: ALL_SLOTS, generation: DeltaStep.DROP });
  }

  forgetAll(): void {
    for (const line of this.lines.keys()) this.forget(line);
  }
}
