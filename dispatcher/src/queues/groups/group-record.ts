import type { Range } from '../ranges.js';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';
import { MessageStates } from './message-states.js';

/**
 * Messages that the queue dropped before a consumer group received them. The loss has not been reported to a consumer
 * yet.
 */
export interface LostMessages {
  readonly count: number;
  readonly first: number;
  readonly last: number;
}

/** The stored state of a consumer group. The states of individual messages are stored in separate records. */
export interface GroupHead {
  readonly filter: string;
  /** Sequence number up to which the consumer group has finished with every message. */
  readonly position: number;
  /** Sequence number of the first message that the group has not read. */
  readonly next: number;
  /** Upper limit on the sequence numbers that may have been delivered. */
  readonly reserved: number;
  /** In-flight messages that a handler had started. After a crash, each counts as an interrupted delivery. */
  readonly begun: readonly Range[];
  readonly lost: LostMessages;
  /**
   * Whether the consumer group had consumers when this record was written. If so, a delayed message may have been
   * delivered after the write.
   */
  readonly active: boolean;
  /** Whether an operator has paused the group. */
  readonly paused: boolean;
  /** Number of deliveries that the dispatcher has interrupted, by sequence number. Undefined if there are none. */
  readonly interrupted?: ReadonlyMap<number, number> | undefined;
  /** Whether the group has ever had a push consumer. */
  readonly hadConsumer?: boolean | undefined;
}

/** The initial state of a consumer group, either new or restored from the store. */
export interface GroupState {
  readonly next: number;
  readonly reserved: number;
  readonly lost: LostMessages;
  readonly states: MessageStates;
  readonly paused?: boolean;
  readonly hadConsumer?: boolean | undefined;
}

const NOTHING_LOST: Readonly<LostMessages> = { count: 0, first: 0, last: 0 };

/** Returns the state of a new group that starts reading after `position`. */
export function newGroup(position: number, lost = NOTHING_LOST): GroupState {
  return { next: position + 1, reserved: position, lost, states: new MessageStates(position) };
}

export function encodeGroup(head: GroupHead): Uint8Array {
  const { filter, position, next, reserved, begun, lost, active, paused, interrupted, hadConsumer } = head;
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
  // Write the later fields only when they are set, so that other records stay identical to the older format.
  if (paused || interrupted !== undefined || hadConsumer) writer.integer(paused ? 1 : 0);
  if (interrupted !== undefined || hadConsumer) writer.integer(interrupted?.size ?? 0);
  for (const [sequence, count] of interrupted ?? []) writer.integer(sequence - position).integer(count);
  if (hadConsumer) writer.integer(1);
  return writer.finish();
}

/** The states of individual messages, which format version 1 stores inside the consumer group's record. */
export interface FirstFormat {
  /** Messages that the consumer group finished out of order, ahead of older unfinished messages. */
  readonly settled: readonly Range[];
  /**
   * Delivery counts by sequence number. A message that may have been delivered and has no entry counts as delivered
   * once.
   */
  readonly counts: ReadonlyMap<number, number>;
  /** Due times of messages that a consumer rejected with a delay, by sequence number. */
  readonly delays: ReadonlyMap<number, number>;
}

/**
 * Decodes a consumer group's record.
 * @throws TrunklineError STORE_DAMAGED if the record is malformed.
 */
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
  // Early records of format version 2 end here, without the `active` and `paused` flags.
  const active = !reader.done && reader.integer() === 1;
  const paused = !reader.done && reader.integer() === 1;
  const head = { filter, position, next, reserved, begun, lost, active, paused };
  if (reader.done) return head;
  const interrupted = new Map<number, number>();
  for (let left = reader.integer(); left > 0; left--) interrupted.set(position + reader.integer(), reader.integer());
  const hadConsumer = !reader.done && reader.integer() === 1;
  return { ...head, interrupted: interrupted.size > 0 ? interrupted : undefined, hadConsumer };
}

function decodeLost(reader: RecordReader): LostMessages {
  const lost = { count: reader.integer(), first: reader.integer(), last: reader.integer() };
  return lost.count === 0 ? NOTHING_LOST : lost;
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
  // Early records of format version 1 end here, without the list of delayed messages.
  let left = reader.done ? 0 : reader.integer();
  const earliest = left > 0 ? reader.integer() : 0;
  for (next = position; left > 0; left--) {
    next += reader.integer();
    delays.set(next, earliest + reader.integer());
  }
  return { settled, counts, delays };
}

/**
 * Converts the contents of a version 1 group record to message states.
 * @param once The delivery count to assume for a message that was delivered at most once.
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
    // A delivery count of 0 marks a message that was published with a delay. Make the message due now, so that the
    // delivery loop reads the real delay from the message itself.
    const due = delays.get(sequence) ?? (counts.get(sequence) === 0 ? 1 : undefined);
    if (due !== undefined) states.delay(sequence, due, count === 0);
  }
}
