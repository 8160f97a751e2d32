import { Fifo, MAX_DELAY, MAX_MESSAGE_ID, readU32, Timer } from '@trunkline/proto/internal';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';
import { metaOf } from '../storage/stored-message.js';
import {
  exactOf,
  type Fingerprint,
  fingerprintOf,
  matches,
  readFingerprint,
  untracedOf,
  withoutExtension,
} from './fingerprint.js';
import type { Confirm, Publisher, PublishRefusal } from './publisher.js';

/** Heap size of a remembered ID without its characters, and of an `IdBlock` without its IDs, in bytes. */
const ID_BYTES = 96;
const BLOCK_BYTES = 256;
/** Additional heap size of an ID that has a fingerprint, in bytes. */
const FINGERPRINT_BYTES = 64;
/** Additional heap size of a fingerprint with two hashes, in bytes. */
const PAIR_BYTES = 72;
/** Minimum interval between the timer events that discard expired IDs, in ms. */
const MIN_SWEEP = 1000;
/** Replaces the ID of a removed message in its block, whose first sequence number must remain its key. */
const RELEASED = '';

/** The IDs of the messages in one commit, which share one store record. */
export interface IdBlock {
  /** Time of the commit, on the queue's clock. */
  readonly time: number;
  readonly ids: string[];
  readonly sequences: number[];
  /** The fingerprints by index in `ids`, with 0 for none. Undefined if no message has one. */
  fingerprints: Fingerprint[] | undefined;
  state: 'committing' | 'stored' | 'failed';
}

/** Consecutive messages from one publisher, numbered from `number`. */
export interface NumberedMessages {
  readonly bytes: Uint8Array;
  readonly number: number;
}

/** A message whose ID the queue knows. */
interface Duplicate {
  readonly publisher: Publisher | undefined;
  readonly number: number;
  readonly confirm: Confirm;
}

/** The first message with an ID, until it is stored. Duplicates that arrive in the meantime share its outcome. */
class PendingId implements Confirm {
  private block: IdBlock | undefined = undefined;
  private duplicates: Duplicate[] | undefined = undefined;

  constructor(
    private readonly owner: MessageIds,
    private readonly id: string,
    readonly fingerprint: Fingerprint,
    private readonly confirm: Confirm,
  ) {}

  addDuplicate(duplicate: Duplicate): void {
    this.duplicates ??= [];
    this.duplicates.push(duplicate);
  }

  assigned(sequence = 0): void {
    this.block = this.owner.assigned(this.id, sequence, this.fingerprint);
  }

  stored(number: number, count: number, sequence: number): void {
    this.owner.settled(this.id, this.block, 'stored');
    this.confirm.stored(number, count, sequence);
    for (const each of this.duplicates ?? []) this.owner.confirmDuplicate(each, sequence);
  }

  refused(number: number, count: number, reason: PublishRefusal): void {
    this.owner.settled(this.id, this.block, 'failed');
    this.confirm.refused(number, count, reason);
    for (const each of this.duplicates ?? []) each.confirm.refused(each.number, 1, reason);
  }
}

/**
 * A queue's deduplication window: the caller-supplied IDs of its recent messages. An ID is committed together with its
 * message, so after a crash the store has either both or neither.
 *
 * A publisher that never resends can send a fingerprint of the message's content with the ID. A duplicate is refused if
 * both it and the original have a fingerprint, and the two differ (PROTOCOL.md §24.2).
 */
export class MessageIds {
  private readonly sequences = new Map<string, number>();
  private readonly fingerprints = new Map<string, Fingerprint>();
  private readonly pending = new Map<string, PendingId>();
  /** The stored blocks of IDs, oldest first. The first `forgotten` IDs of the oldest block have expired. */
  private readonly blocks = new Fifo<IdBlock>();
  private forgotten = 0;
  /** The message IDs for the next commit. */
  private open: IdBlock | undefined = undefined;
  /**
   * Expired blocks of IDs whose records must be deleted from the store. They are deleted with the next write, to avoid
   * an extra commit.
   */
  private obsolete: IdBlock[] = [];
  /** The blocks with released IDs, whose records must be written again. */
  private readonly changed = new Set<IdBlock>();
  /** Time of the last warning about `maxIds`, on the queue's clock. */
  private warnedAt = Number.NEGATIVE_INFINITY;
  private readonly timer = new Timer({ onTimer: () => this.sweep() });

  constructor(private readonly queue: Queue) {}

  get size(): number {
    return this.sequences.size;
  }

  /** Publishes the messages whose IDs are new, and confirms the others with the sequence number of their original. */
  publish(publisher: Publisher | undefined, { bytes, number: first }: NumberedMessages, confirm: Confirm): void {
    const { queue } = this;
    this.evict();
    for (let at = 0, number = first; at < bytes.length; at += readU32(bytes, at), number++) {
      const { id } = metaOf(bytes, at) ?? {};
      const fingerprint = publisher === undefined ? readFingerprint(bytes, at) : 0;
      const target = id === undefined ? confirm : this.admit(publisher, id, fingerprint, number, confirm);
      if (target === undefined) continue;
      const buffer = typeof fingerprint === 'number' ? bytes : withoutExtension(bytes, at);
      const start = buffer === bytes ? at : 0;
      queue.publishBuffer.publish(publisher, buffer, start, start + readU32(buffer, start), 1, number, target);
    }
  }

  /** Returns the callback with which to publish a new message, or undefined if the message must not be published. */
  private admit(
    publisher: Publisher | undefined,
    id: string,
    fingerprint: Fingerprint,
    number: number,
    confirm: Confirm,
  ): Confirm | undefined {
    const original = this.pending.get(id) ?? this.sequences.get(id);
    if (fingerprint !== 0 && this.conflicts(id, fingerprint))
      this.queue.publishBuffer.reject(confirm, number, conflict(id));
    else if (typeof original === 'number') this.confirmDuplicate({ publisher, number, confirm }, original);
    else if (original !== undefined) original.addDuplicate({ publisher, number, confirm });
    else if (id.length > MAX_MESSAGE_ID) this.queue.publishBuffer.reject(confirm, number, TOO_LONG);
    // Forgetting IDs early would silently admit duplicates, so reject the messages that would enlarge the window.
    else if (this.queue.host.memory.ids.isFrozen && this.size < this.queue.options.deduplication.maxIds) {
      this.queue.publishBuffer.reject(confirm, number, NO_MEMORY);
    } else {
      const pending = new PendingId(this, id, fingerprint, confirm);
      this.pending.set(id, pending);
      return pending;
    }
    return undefined;
  }

  private conflicts(id: string, fingerprint: Fingerprint): boolean {
    const original = this.pending.get(id)?.fingerprint ?? this.fingerprints.get(id) ?? 0;
    return original !== 0 && !matches(original, fingerprint);
  }

  confirmDuplicate({ publisher, number, confirm }: Duplicate, sequence: number): void {
    this.queue.counters.duplicates++;
    // A message that is resent after a reconnect finds its own ID.
    const own = publisher?.find(number);
    confirm.stored(number, 1, sequence, own === undefined || own === 'forgotten');
  }

  /** Adds an ID to the commit that is being assembled. */
  assigned(id: string, sequence: number, fingerprint: Fingerprint): IdBlock {
    this.open ??= { time: this.queue.time(), ids: [], sequences: [], fingerprints: undefined, state: 'committing' };
    if (fingerprint !== 0) this.open.fingerprints ??= this.open.ids.map(() => 0);
    this.open.ids.push(id);
    this.open.sequences.push(sequence);
    this.open.fingerprints?.push(fingerprint);
    return this.open;
  }

  /** Writes the IDs of the commit that is being assembled. Called once all its messages have sequence numbers. */
  writeAssigned(): void {
    const { open } = this;
    if (open === undefined) return;
    this.open = undefined;
    this.write(open, true);
    this.deleteObsolete();
  }

  /** Records whether a message was stored or rejected. All messages of one commit have the same outcome. */
  settled(id: string, block: IdBlock | undefined, state: 'stored' | 'failed'): void {
    this.pending.delete(id);
    if (block?.state !== 'committing') return;
    block.state = state;
    if (state === 'stored' && !this.queue.closed) this.remember(block);
    // Delete the record, because the retry of a failed commit would otherwise write it again.
    else this.write(block, false);
  }

  /** Adds a stored block to the window. Blocks must be added in the order of their sequence numbers. */
  remember(block: IdBlock): void {
    const { ids, sequences, fingerprints } = block;
    for (let index = 0; index < ids.length; index++) {
      const id = ids[index]!;
      if (id === RELEASED) continue;
      this.sequences.set(id, sequences[index]!);
      if (fingerprints?.[index]) this.fingerprints.set(id, fingerprints[index]!);
      else this.fingerprints.delete(id);
    }
    this.blocks.push(block);
    this.queue.host.memory.ids.add(sizeOf(block));
    // The configuration may have a larger window than the stored options.
    if (this.queue.host.isRestoring) return;
    this.evict();
    if (!this.timer.active) this.arm();
  }

  /** Whether the window has the ID of a message. */
  holds(sequence: number): boolean {
    const { blocks } = this;
    const at = firstWhere(blocks.size, (index) => blocks.at(index)!.sequences.at(-1)! >= sequence);
    if (at === blocks.size) return false;
    const { ids, sequences } = blocks.at(at)!;
    return this.sequences.get(ids[firstWhere(ids.length, (index) => sequences[index]! >= sequence)]!) === sequence;
  }

  /** Forgets the IDs of a range of messages, so that they can be published again. */
  release({ first, last }: Range): void {
    const { blocks, queue } = this;
    const from = firstWhere(blocks.size, (index) => blocks.at(index)!.sequences.at(-1)! >= first);
    for (let at = from; at < blocks.size && blocks.at(at)!.sequences[0]! <= last; at++) {
      const block = blocks.at(at)!;
      const { ids, sequences } = block;
      let index = firstWhere(ids.length, (each) => sequences[each]! >= first);
      for (; index < ids.length && sequences[index]! <= last; index++) {
        const id = ids[index]!;
        if (this.sequences.get(id) !== sequences[index]) continue;
        this.sequences.delete(id);
        this.fingerprints.delete(id);
        this.erase(block, index);
      }
    }
    if (this.changed.size > 0) queue.changed();
  }

  private erase(block: IdBlock, index: number): void {
    this.queue.host.memory.ids.add(-block.ids[index]!.length);
    block.ids[index] = RELEASED;
    if (this.queue.durable) this.changed.add(block);
  }

  /** Returns the records of the blocks with released IDs. */
  takeChanges(): (readonly [key: string, record: Uint8Array])[] {
    if (this.changed.size === 0) return [];
    // A restart would otherwise restore an evicted earlier use of a released ID.
    for (let index = 0; index < this.forgotten; index++) this.erase(this.blocks.peek()!, index);
    const records = [...this.changed].map((block) => [this.keyOf(block), encodeIds(block)] as const);
    this.changed.clear();
    return records;
  }

  /** Forgets the IDs that exceed the window's age or count limit. */
  private evict(): void {
    const { window, maxIds } = this.queue.options.deduplication;
    const oldest = this.queue.time() - window;
    for (let block = this.blocks.peek(); block !== undefined; block = this.blocks.peek()) {
      if (block.time > oldest && this.size <= maxIds) return;
      const id = block.ids[this.forgotten]!;
      // After a restart, an ID can appear twice if it expired and was then published again.
      if (this.sequences.get(id) === block.sequences[this.forgotten]) {
        this.sequences.delete(id);
        this.fingerprints.delete(id);
        if (block.time > oldest && this.warnedAt <= oldest) this.warnOfEviction(block);
      }
      if (++this.forgotten === block.ids.length) this.dropOldest();
    }
  }

  /** This counts as no failure, because it is harmless for publishers that retry soon enough. */
  private warnOfEviction({ time }: IdBlock): void {
    const { queue } = this;
    const { window, maxIds } = queue.options.deduplication;
    this.warnedAt = queue.time();
    queue.host.warn(queue, { maxIds, windowMs: window, ageMs: this.warnedAt - time }, EVICTED);
  }

  private dropOldest(): void {
    const block = this.blocks.shift()!;
    this.forgotten = 0;
    this.queue.host.memory.ids.add(-sizeOf(block));
    this.changed.delete(block);
    this.obsolete.push(block);
  }

  /** Applies the window's limits and deletes the store records of forgotten IDs. */
  sweep(): void {
    this.evict();
    this.deleteObsolete();
    this.arm();
  }

  private arm(): void {
    const { queue } = this;
    if (this.blocks.size + this.obsolete.length === 0) return;
    const left = (this.blocks.peek()?.time ?? 0) + queue.options.deduplication.window - queue.time();
    queue.timers.start(this.timer, Math.min(MAX_DELAY, Math.max(MIN_SWEEP, left)));
  }

  private deleteObsolete(): void {
    for (const block of this.obsolete.splice(0)) this.write(block, false);
  }

  private write(block: IdBlock, exists: boolean): void {
    const { durable, host } = this.queue;
    if (durable) host.record(this.keyOf(block), exists ? encodeIds(block) : null);
  }

  private keyOf({ sequences }: IdBlock): string {
    return `ids/${this.queue.id}/${sequences[0]}`;
  }

  stop(): void {
    this.queue.timers.stop(this.timer);
  }

  /** Forgets all IDs of a deleted queue. */
  clear(): void {
    this.stop();
    this.sequences.clear();
    this.fingerprints.clear();
    while (this.blocks.size > 0) this.dropOldest();
    this.deleteObsolete();
  }
}

/** Finds by binary search the first index below `length` that passes a test, or else returns `length`. */
function firstWhere(length: number, passes: (index: number) => boolean): number {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (passes(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

const isPair = (fingerprint: Fingerprint): boolean => typeof fingerprint !== 'number';

function sizeOf({ ids, fingerprints }: IdBlock): number {
  const each = ID_BYTES + (fingerprints === undefined ? 0 : FINGERPRINT_BYTES);
  const pairs = fingerprints?.filter(isPair).length ?? 0;
  return ids.reduce((sum, id) => sum + each + id.length, BLOCK_BYTES + pairs * PAIR_BYTES);
}

/**
 * Starts the text of a record's last entry if that entry lists the fingerprints. The entry repeats the previous sequence
 * number, which no ID does. Records of earlier releases can lack that entry, or the untraced hashes that follow the
 * exact ones.
 */
const FINGERPRINTS_MARK = '\0';

function encodeIds({ time, ids, sequences, fingerprints }: IdBlock): Uint8Array {
  const writer = new RecordWriter().integer(1).integer(time);
  for (const [index, id] of ids.entries()) writer.integer(sequences[index]! - (sequences[index - 1] ?? 0)).text(id);
  if (fingerprints !== undefined) {
    const hashes = fingerprints.map(exactOf).concat(fingerprints.some(isPair) ? fingerprints.map(untracedOf) : []);
    writer.integer(0).text(FINGERPRINTS_MARK + hashes.join(' '));
  }
  return writer.finish();
}

/**
 * Decodes the record of one block of message IDs.
 * @throws TrunklineError STORE_DAMAGED if the record is malformed.
 */
export function decodeIds(bytes: Uint8Array): IdBlock {
  const reader = new RecordReader(bytes);
  reader.integer();
  const block: IdBlock = { time: reader.integer(), ids: [], sequences: [], fingerprints: undefined, state: 'stored' };
  do {
    const [step, text] = [reader.integer(), reader.text()];
    if (step === 0 && block.ids.length > 0) {
      const hashes = text.slice(FINGERPRINTS_MARK.length).split(' ').map(Number);
      const count = block.ids.length;
      block.fingerprints = hashes.slice(0, count).map((exact, index) => fingerprintOf(exact, hashes[count + index]));
    } else {
      block.sequences.push((block.sequences.at(-1) ?? 0) + step);
      block.ids.push(text);
    }
  } while (!reader.done);
  return block;
}

const EVICTED =
  'message IDs are evicted within the deduplication window, so a repeated publish may be stored twice: raise deduplication.maxIds';

const conflict = (id: string): PublishRefusal => ({
  code: 'REFUSED',
  message: `the ID ${JSON.stringify(id)} was already used with different content: repeat the original request, or use a new ID`,
  retryable: false,
});
const TOO_LONG: PublishRefusal = {
  code: 'META_INVALID',
  message: `the message ID is longer than ${MAX_MESSAGE_ID} characters`,
  retryable: false,
};
const NO_MEMORY: PublishRefusal = {
  code: 'LIMIT_EXCEEDED',
  message:
    "the dispatcher has no memory for more message IDs: raise memory.limit or shrink the queues' deduplication windows",
  retryable: true,
};
