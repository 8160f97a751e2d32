import type { Range } from '../ranges.js';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';
import { MessageStates } from './message-states.js';

/** Messages that were dropped before a group got them, and of which no member was notified yet. */
export interface LostMessages {
  readonly count: number;
  readonly first: number;
  readonly last: number;
}

/** What is stored of a group beside the states of its messages. */
export interface GroupHead {
  readonly filter: string;
  /** Every message up to this sequence is settled. */
  readonly position: number;
  /** The first message that the group had not read. */
  readonly next: number;
  /** No message above this sequence was ever delivered. */
  readonly reserved: number;
  /** Messages in flight that a handler had begun with: if nothing later is stored, that delivery was in vain. */
  readonly begun: readonly Range[];
  readonly lost: LostMessages;
  /** The group had members, so delayed messages may have been delivered since. */
  readonly active: boolean;
  /** An operator has paused the group. */
  readonly paused: boolean;
}

/** A group as it begins, or as it goes on after a restart. */
export interface GroupState {
  readonly next: number;
  readonly reserved: number;
  readonly lost: LostMessages;
  readonly states: MessageStates;
  readonly paused?: boolean;
}

const NOTHING_LOST: LostMessages = Object.freeze({ count: 0, first: 0, last: 0 });

/** The state of a new group that reads the messages above `position`. */
export function newGroup(position: number, lost = NOTHING_LOST): GroupState {
  return { next: position + 1, reserved: position, lost, states: new MessageStates(position) };
}

export function encodeGroup({ filter, position, next, reserved, begun, lost, active, paused }: GroupHead): Uint8Array {
  const writer = new RecordWriter()
    .integer(2)
    .text(filter)
    .integer(position)
    .integer(next - position)
    .integer(Math.max(0, reserved + 1 - next));
  writer.integer(lost.count).integer(lost.first).integer(lost.last);
  writer.integer(begun.length);
  let last = position;
  for (const range of begun) {
    writer.integer(range.first - last).integer(range.last - range.first);
    last = range.last;
  }
  writer.integer(active ? 1 : 0);
  // without it the record is one that earlier versions write, and they pass over it
  if (paused) writer.integer(1);
  return writer.finish();
}

/** What a group's record of the first format has instead of pages. */
export interface FirstFormat {
  /** Settled messages above the position. */
  readonly settled: readonly Range[];
  /** How often messages were delivered. Those without an entry were delivered once if `reserved` includes them. */
  readonly counts: ReadonlyMap<number, number>;
  /** When messages are due that a consumer rejected with a delay. */
  readonly delays: ReadonlyMap<number, number>;
}

/** @throws TrunklineError STORE_DAMAGED */
export function decodeGroup(bytes: Uint8Array): GroupHead & { readonly firstFormat?: FirstFormat } {
  const reader = new RecordReader(bytes);
  const version = reader.integer();
  const filter = reader.text();
  const position = reader.integer();
  if (version === 1) {
    const reserved = position + reader.integer();
    const lost = decodeLost(reader);
    const firstFormat = decodeFirstFormat(reader, position);
    return {
      filter,
      position,
      next: reserved + 1,
      reserved,
      begun: [],
      lost,
      active: false,
      paused: false,
      firstFormat,
    };
  }
  const next = position + reader.integer();
  const reserved = next - 1 + reader.integer();
  const lost = decodeLost(reader);
  const begun = decodeRanges(reader, position);
  // the first records of this format end here
  const active = !reader.done && reader.integer() === 1;
  const paused = !reader.done && reader.integer() === 1;
  return { filter, position, next, reserved, begun, lost, active, paused };
}

function decodeLost(reader: RecordReader): LostMessages {
  return { count: reader.integer(), first: reader.integer(), last: reader.integer() };
}

function decodeRanges(reader: RecordReader, position: number): Range[] {
  const ranges: Range[] = [];
  let last = position;
  for (let left = reader.integer(); left > 0; left--) {
    const first = last + reader.integer();
    last = first + reader.integer();
    ranges.push({ first, last });
  }
  return ranges;
}

function decodeFirstFormat(reader: RecordReader, position: number): FirstFormat {
  const settled = decodeRanges(reader, position);
  const counts = new Map<number, number>();
  let next = position;
  for (let left = reader.integer(); left > 0; left--) {
    next += reader.integer();
    const length = reader.integer();
    const count = reader.integer();
    for (let index = 0; index < length; index++) counts.set(next + index, count);
  }
  const delays = new Map<number, number>();
  // the first records had no delays
  let left = reader.done ? 0 : reader.integer();
  const earliest = left > 0 ? reader.integer() : 0;
  for (next = position; left > 0; left--) {
    next += reader.integer();
    delays.set(next, earliest + reader.integer());
  }
  return { settled, counts, delays };
}

/**
 * Turns what a record of the first format says into states. `once`: the count of a message that may have been delivered
 * once, or not at all.
 */
export function applyFirstFormat(
  states: MessageStates,
  { settled, counts, delays }: FirstFormat,
  reserved: number,
  once: number,
): void {
  for (const { first, last } of settled) states.settle(first, Math.min(last, reserved));
  for (let sequence = states.position + 1; sequence <= reserved; sequence++) {
    if (states.isSettled(sequence)) continue;
    const count = counts.get(sequence) ?? once;
    if (count > 0) states.setCount(sequence, count);
    // one with a delay of its own was never delivered: when it is due stands in the message, and is looked up there
    const due = delays.get(sequence) ?? (counts.get(sequence) === 0 ? 1 : undefined);
    if (due !== undefined) states.delay(sequence, due, count === 0);
  }
}
