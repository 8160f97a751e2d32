import { Fifo, readU32 } from '@trunkline/proto/internal';
import { LazyMap } from '../lazy-collections.js';
import type { Queue } from '../queue.js';
import { CachedChunk } from '../storage/cached-chunk.js';
import type { ResidentChunk } from '../storage/resident-chunks.js';
import { sizeLimitOf } from '../storage/retention.js';
import { SharedChunk, type SharedMessages } from '../storage/shared-chunk.js';
import { OWN_FLAGS, PUBLISHER_FLAGS, stamp } from '../storage/stored-message.js';
import { type Confirm, Publisher, type PublishRefusal, type Run } from './publisher.js';

/**
 * Maximum number of publishers that a queue tracks for deduplication. The least recently used one is evicted first.
 * @commonLimit Publishers whose resends a queue recognizes | {count}, with their last {count PUBLISHER_RANGES} commits
 * | An older resend fails with `REQUEST_INVALID`.
 */
export const MAX_PUBLISHERS = 1024;
/** Heap overhead of one buffered batch of messages, in bytes. */
export const RUN_OVERHEAD = 128;
/**
 * Target size of a chunk of messages that several queues share, in bytes. Each reader copies a whole chunk, so small
 * chunks save memory.
 */
const SHARED_CHUNK_BYTES = 65_536;
/** Number of destination queues from which a fan-out takes turns with all other publishes as a whole. */
export const WIDE_FAN_OUT = 16;

/** The messages of one queue that are written in one commit. */
export interface PublishBatch {
  readonly queue: Queue;
  readonly chunk: ResidentChunk;
  readonly runs: readonly Run[];
}

/** The remaining capacity of the commit being assembled. */
export interface CommitBudget {
  bytes: number;
  messages: number;
}

/**
 * Buffers a queue's published messages until they are stored. Applies the queue's limits, deduplicates, assigns
 * sequence numbers and confirms messages to their publishers.
 */
export class PublishBuffer {
  readonly publishers = new LazyMap<string, Publisher>();
  private lastUsed: Publisher | undefined = undefined;
  private pending: Run[] = [];
  /** Number of batches at the front of `pending` that are waiting to be retried after a failed commit. */
  private requeued = 0;
  private pendingCount = 0;
  private pendingBytes = 0;
  /** Size of the messages in in-flight commits, in bytes. */
  private committingBytes = 0;
  /** Total number of accepted messages. `answered` counts those that have since been stored or rejected. */
  private taken = 0;
  private answered = 0;
  /**
   * Callbacks that wait for earlier publishes to be stored or rejected, each with the number of messages that it waits
   * for.
   */
  private readonly waiting = new Fifo<{ readonly taken: number; readonly done: () => void }>();
  /** The calls that wait, in order, until a measurement shows whether the queue is full. */
  private undecided: (() => void)[] | undefined = undefined;

  constructor(private readonly queue: Queue) {}

  publisher(id: string): Publisher {
    if (this.lastUsed?.id === id) return this.lastUsed;
    const { publishers } = this;
    const publisher = publishers.get(id) ?? new Publisher(id);
    // Reinsert the publisher to keep the map in least-recently-used order.
    publishers.delete(id);
    publishers.set(id, publisher);
    this.lastUsed = publisher;
    if (publishers.size > MAX_PUBLISHERS) this.forgetPublishers();
    return publisher;
  }

  private forgetPublishers(): void {
    for (const [id, publisher] of this.publishers) {
      if (this.publishers.size <= MAX_PUBLISHERS) return;
      if (publisher.busy || publisher === this.lastUsed) continue;
      this.publishers.delete(id);
      this.queue.host.publisherForgotten(this.queue, publisher);
    }
  }

  /**
   * Publishes consecutive messages, which the publisher has numbered from `number` on. A duplicate is confirmed with
   * its original sequence number and not stored again. The caller must not modify the buffer afterwards.
   */
  publish(
    publisher: Publisher | undefined,
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    number: number,
    confirm: Confirm,
  ): void {
    if (publisher === undefined || number > publisher.last) {
      this.admit(publisher, buffer, start, end, count, number, confirm);
      return;
    }
    let next = number;
    let joined: Run | undefined;
    for (let at = start; at < end; at += readU32(buffer, at)) {
      const known = next > publisher.last ? undefined : publisher.find(next);
      if (known === undefined) this.admit(publisher, buffer, at, at + readU32(buffer, at), 1, next, confirm);
      else if (known === 'forgotten') this.reject(confirm, next, FORGOTTEN);
      else if (typeof known === 'number') confirm.stored(next, 1, known);
      else {
        if (known !== joined) known.confirm = both(known.confirm, confirm);
        joined = known;
      }
      next++;
    }
  }

  /**
   * Publishes consecutive messages without deduplication. `confirm` receives numbers starting at `number`. The caller
   * must not modify the buffer afterwards.
   * @param shared Lets an in-memory queue reference the messages instead of copying them.
   */
  append(
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    number: number,
    confirm: Confirm,
    shared?: SharedMessages,
  ): void {
    const isWhole = shared?.length === end - start;
    this.admit(undefined, buffer, start, end, count, number, confirm, isWhole ? shared : undefined);
  }

  /** Applies the queue's `lengthLimit`, whoever has published the messages. */
  private admit(
    publisher: Publisher | undefined,
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    number: number,
    confirm: Confirm,
    shared?: SharedMessages,
  ): void {
    const { lengthLimit } = this.queue;
    if (lengthLimit === undefined) {
      this.accept(publisher, buffer, start, end, count, number, confirm, shared);
      return;
    }
    lengthLimit.divide(
      { buffer, start, end, number, isKept: confirm.needsRoom === true },
      (from, to, fitting, first) =>
        this.accept(publisher, buffer, from, to, fitting, first, confirm, fitting === count ? shared : undefined),
      (refused) => this.reject(confirm, refused, LENGTH_LIMIT),
    );
  }

  /** Number of accepted messages that have not been stored yet. */
  get count(): number {
    return this.pendingCount + this.queue.assigned - this.queue.last;
  }

  /** Size of the accepted messages that have not been stored yet. */
  get bytes(): number {
    return this.committingBytes + this.pendingBytes;
  }

  /** Calls `done` once all messages accepted so far have been stored or rejected, or the store has failed. */
  whenSettled(done: () => void): void {
    if (this.undecided !== undefined) this.undecided.push(() => this.whenSettled(done));
    else if (this.answered === this.taken) done();
    else this.waiting.push({ taken: this.taken, done });
  }

  private settled(runs: readonly Run[]): void {
    let bytes = 0;
    for (const run of runs) {
      this.answered += run.count;
      bytes += costOf(run);
      run.shared?.release();
    }
    this.queue.host.memory.publishing.add(-bytes);
    while (this.waiting.size > 0 && this.waiting.peek()!.taken <= this.answered) this.waiting.shift()!.done();
  }

  private accept(
    publisher: Publisher | undefined,
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    number: number,
    confirm: Confirm,
    shared?: SharedMessages,
  ): void {
    const refusal = this.undecided === undefined ? this.refusal(end - start, count, confirm) : 'undecided';
    if (refusal !== undefined && refusal !== 'undecided') {
      if (count === 1) this.reject(confirm, number, refusal);
      else this.acceptEach(publisher, buffer, start, end, number, confirm);
      return;
    }
    const run: Run = { publisher, buffer, start, end, number, count, shared, confirm, sequence: 0 };
    shared?.retain();
    this.queue.host.memory.publishing.add(costOf(run));
    publisher?.added(run);
    if (refusal === 'undecided') {
      this.postpone(run);
      return;
    }
    this.pending.push(run);
    this.taken += count;
    this.pendingCount += count;
    this.pendingBytes += end - start;
    this.queue.host.queueChanged(this.queue, true);
  }

  private postpone(run: Run): void {
    this.undecided ??= [];
    this.undecided.push(() => {
      const { publisher, buffer, start, end, count, number, confirm, shared } = run;
      publisher?.settled(run);
      this.queue.host.memory.publishing.add(-costOf(run));
      this.accept(publisher, buffer, start, end, count, number, confirm, shared);
      shared?.release();
    });
  }

  /** Accepts or rejects the messages that were waiting for a measurement, unless they need another. */
  resume(): void {
    const calls = this.undecided ?? [];
    this.undecided = undefined;
    for (const call of calls) this.runInTurn(call);
  }

  private runInTurn(call: () => void): void {
    try {
      if (this.undecided === undefined) call();
      else this.undecided.push(call);
    } catch (error) {
      this.queue.host.fault(error);
    }
  }

  /** Rejects one message. */
  reject(confirm: Confirm, number: number, refusal: PublishRefusal): void {
    // A message that needs room stays in the queue that it comes from.
    if (confirm.needsRoom !== true) this.countRejected(1, refusal);
    confirm.refused(number, 1, refusal);
  }

  private countRejected(count: number, { code, message }: PublishRefusal): void {
    const { queue } = this;
    queue.counters.rejected += count;
    const cause = code === 'QUEUE_FULL' ? 'queue_full' : code.startsWith('STORE_') ? 'store' : 'publish';
    queue.host.noteFailure(cause, queue, count, message === QUEUE_FULL.message ? '' : message);
  }

  /** Accepts a batch message by message, because part of the batch may still fit in the queue. */
  private acceptEach(
    publisher: Publisher | undefined,
    buffer: Uint8Array,
    start: number,
    end: number,
    number: number,
    confirm: Confirm,
  ): void {
    let next = number;
    for (let at = start; at < end; at += readU32(buffer, at)) {
      this.accept(publisher, buffer, at, at + readU32(buffer, at), 1, next++, confirm);
    }
  }

  private refusal(bytes: number, count: number, confirm: Confirm): PublishRefusal | 'undecided' | undefined {
    const { queue } = this;
    if (queue.closed) return { code: 'UNKNOWN_SERVICE', message: 'the queue was deleted', retryable: false };
    const { maxMessage, maxMessages, maxBytes, full } = queue.options;
    const isTooLarge = bytes > maxMessage || (bytes > maxBytes && maxBytes > 0 && confirm.ignoresLimits !== true);
    if (isTooLarge && count === 1) {
      const max = bytes > maxMessage ? maxMessage : `${maxBytes} in total (maxBytes)`;
      const message = `the message is ${bytes} bytes long, but the queue accepts at most ${max}`;
      return { code: 'MESSAGE_TOO_LARGE', message, retryable: false };
    }
    if (queue.damage !== undefined) return { code: 'STORE_DAMAGED', message: queue.damage, retryable: false };
    if (queue.durable) {
      const refusal = queue.host.refusal();
      if (refusal !== undefined && confirm.delayed?.(refusal) !== true) return refusal;
    }
    // Reject a batch that is larger than the message size limit. The caller then retries each message separately, so
    // only an oversized message fails.
    if (isTooLarge) return QUEUE_FULL;
    if (full === 'dropOldest' && confirm.needsRoom !== true) return undefined;
    if (this.fits(bytes, count, maxMessages, maxBytes) || confirm.ignoresLimits === true) return undefined;
    const limit = sizeLimitOf(queue.options);
    const room = { messages: limit.messages - this.count - count, bytes: limit.bytes - this.bytes - bytes };
    // Messages that would not even fit into an empty queue must not displace the retained ones.
    if (room.messages < 0 || room.bytes < 0) return QUEUE_FULL;
    if (!queue.makeRoom(room) && !queue.sizeMeter.isStopped) return 'undecided';
    if (this.fits(bytes, count, maxMessages, maxBytes)) return undefined;
    return queue.groups.size === 0 && confirm.needsRoom !== true ? FULL_WITHOUT_GROUP : QUEUE_FULL;
  }

  private fits(bytes: number, count: number, maxMessages: number, maxBytes: number): boolean {
    const { queue } = this;
    const messages = queue.depth + this.count + count;
    if (maxMessages > 0 && messages > maxMessages) return false;
    return maxBytes === 0 || queue.bytes + this.bytes + bytes <= maxBytes;
  }

  /** Whether the next messages to store go to many other queues too. */
  get isWideFanOut(): boolean {
    return this.pending.length > 0 && (this.pending[0]!.shared?.destinations ?? 1) >= WIDE_FAN_OUT;
  }

  get hasPending(): boolean {
    return this.pending.length > 0;
  }

  /** Moves buffered messages into one chunk for a commit, grouped by publisher, and assigns their sequence numbers. */
  takeBatch(budget: CommitBudget): PublishBatch | undefined {
    const taken = this.takePending(budget);
    if (taken.length === 0) return undefined;
    if (this.canShare(taken[0]!)) return this.sharedBatch(taken);
    let bytes = 0;
    let count = 0;
    for (const run of taken) {
      bytes += run.end - run.start;
      count += run.count;
    }
    const { queue } = this;
    // Consumers keep reading the chunk. The spare byte keeps the store from detaching its buffer (see `Commit.append`).
    const memory = queue.durable ? queue.host.allocate(bytes + 1).subarray(0, bytes) : queue.host.allocate(bytes);
    const chunk = new CachedChunk(queue.assigned + 1, queue.assigned + count, memory);
    const time = queue.time();
    const runs = groupedByPublisher(taken);
    let at = 0;
    let sequence = chunk.first;
    for (const run of runs) {
      chunk.bytes.set(run.buffer.subarray(run.start, run.end), at);
      run.sequence = sequence;
      const flags = run.publisher === undefined ? OWN_FLAGS : PUBLISHER_FLAGS;
      sequence = stamp(chunk.bytes, at, at + run.end - run.start, { sequence, time, flags });
      at += run.end - run.start;
      this.notify(run, assigned, undefined);
      if (run.publisher === undefined) continue;
      run.publisher.ranges.add(run.number, run.count, run.sequence);
      queue.host.publisherChanged(queue, run.publisher);
    }
    queue.assignUpTo(chunk.last);
    this.committingBytes += bytes;
    return { queue, chunk, runs };
  }

  /**
   * Whether the queue can reference a batch of messages instead of copying it. A durable queue must write its own copy.
   */
  private canShare({ shared }: Run): boolean {
    return shared !== undefined && !this.queue.durable;
  }

  private sharedBatch(runs: readonly Run[]): PublishBatch {
    const { queue } = this;
    let sequence = queue.assigned + 1;
    let bytes = 0;
    for (const run of runs) {
      run.sequence = sequence;
      sequence += run.count;
      bytes += run.end - run.start;
      this.notify(run, assigned, undefined);
    }
    const parts = runs.map(({ shared }) => shared!);
    const chunk = new SharedChunk(queue.assigned + 1, sequence - 1, bytes, queue.time(), parts);
    queue.assignUpTo(chunk.last);
    this.committingBytes += bytes;
    return { queue, chunk, runs };
  }

  /**
   * Removes the next batches to store from the buffer. Batches that are shared with other queues are never mixed with
   * copied ones.
   */
  private takePending(budget: CommitBudget): Run[] {
    const { maxBytes } = this.queue.options;
    // If the queue has a small size limit, store its messages in small chunks. The limit is enforced by dropping whole
    // chunks, so dropping a large chunk could empty the queue.
    let space = maxBytes > 0 ? Math.min(budget.bytes, Math.ceil(maxBytes / 8)) : budget.bytes;
    const shares = this.pending.length > 0 && this.canShare(this.pending[0]!);
    if (shares) space = Math.min(space, SHARED_CHUNK_BYTES);
    this.requeued = 0;
    let taken = 0;
    while (taken < this.pending.length) {
      const run = this.pending[taken]!;
      const size = run.end - run.start;
      if (taken > 0 && (size > space || run.count > budget.messages || this.canShare(run) !== shares)) break;
      space -= size;
      budget.bytes -= size;
      budget.messages -= run.count;
      this.pendingBytes -= size;
      this.pendingCount -= run.count;
      taken++;
    }
    return this.pending.splice(0, taken);
  }

  /** Confirms the messages of a batch that has been stored. */
  stored(runs: readonly Run[]): void {
    for (const run of runs) {
      this.committingBytes -= run.end - run.start;
      run.publisher?.settled(run);
      this.notify(run, stored, undefined);
    }
    this.settled(runs);
  }

  /** Calls a publisher back. An exception must not affect the other messages of the commit. */
  private notify<T>(run: Run, call: (run: Run, detail: T) => void, detail: T): void {
    try {
      call(run, detail);
    } catch (error) {
      this.queue.host.fault(error);
    }
  }

  /** Handles messages whose commit failed. Messages that will be retried are put back in their original order. */
  failed(runs: readonly Run[], refusal: PublishRefusal): void {
    for (const { publisher, number, count, start, end } of runs) {
      this.committingBytes -= end - start;
      if (publisher === undefined) continue;
      publisher.ranges.remove(number, count);
      this.queue.host.publisherChanged(this.queue, publisher);
    }
    this.keepOrRefuse(runs, refusal);
  }

  /**
   * Rejects the buffered messages that are not part of a commit, except those that will be retried when the store
   * recovers.
   */
  refuse(refusal: PublishRefusal): void {
    this.pendingBytes = 0;
    this.pendingCount = 0;
    this.requeued = 0;
    this.keepOrRefuse(this.pending.splice(0), refusal);
  }

  private keepOrRefuse(runs: readonly Run[], refusal: PublishRefusal): void {
    const kept: Run[] = [];
    const refused: Run[] = [];
    for (const run of runs) (!this.queue.closed && run.confirm.delayed?.(refusal) ? kept : refused).push(run);
    for (const { start, end, count } of kept) {
      this.pendingBytes += end - start;
      this.pendingCount += count;
    }
    this.pending = [...this.pending.slice(0, this.requeued), ...kept, ...this.pending.slice(this.requeued)];
    this.requeued += kept.length;
    for (const run of refused) {
      run.publisher?.settled(run);
      this.countRejected(run.count, refusal);
      this.notify(run, rejected, refusal);
    }
    this.settled(refused);
    // Readers must not wait for messages that may stay here until the disk has space again.
    for (let left = kept.length > 0 ? this.waiting.size : 0; left > 0; left--) this.waiting.shift()?.done();
  }
}

function groupedByPublisher(runs: Run[]): Run[] {
  if (runs.every(({ publisher }) => publisher === runs[0]!.publisher)) return runs;
  const groups = new Map<Publisher | undefined, Run[]>();
  for (const run of runs) {
    const group = groups.get(run.publisher);
    if (group === undefined) groups.set(run.publisher, [run]);
    else group.push(run);
  }
  return [...groups.values()].flat();
}

const assigned = ({ confirm, sequence }: Run) => confirm.assigned?.(sequence);
const stored = ({ confirm, number, count, sequence }: Run) => confirm.stored(number, count, sequence);
const rejected = ({ confirm, number, count }: Run, refusal: PublishRefusal) => confirm.refused(number, count, refusal);

/** Returns the memory that a buffered batch needs. Bytes that several queues share are counted elsewhere, once. */
function costOf({ start, end, shared }: Run): number {
  return RUN_OVERHEAD + (shared === undefined ? end - start : 0);
}

const QUEUE_FULL: PublishRefusal = Object.freeze({
  code: 'QUEUE_FULL',
  message: 'the queue is full',
  retryable: true,
});
const FULL_WITHOUT_GROUP: PublishRefusal = Object.freeze({
  ...QUEUE_FULL,
  message:
    'the queue is full, and keeps its messages for its first named group: start one, or set "full": "dropOldest" if all consumers take private copies',
});
const LENGTH_LIMIT: PublishRefusal = Object.freeze({
  code: 'QUEUE_FULL',
  message: 'the queue has reached its length limit',
  retryable: true,
});
const FORGOTTEN: PublishRefusal = Object.freeze({
  code: 'REQUEST_INVALID',
  message: 'the publish number is too old for the queue to check whether it is a duplicate',
  retryable: false,
});

/** Combines two callbacks, for a message that was resent before the original was stored. */
function both(one: Confirm, other: Confirm): Confirm {
  return {
    assigned(sequence) {
      one.assigned?.(sequence);
      other.assigned?.(sequence);
    },
    stored(...outcome) {
      one.stored(...outcome);
      other.stored(...outcome);
    },
    refused(...outcome) {
      one.refused(...outcome);
      other.refused(...outcome);
    },
  };
}
