import { Fifo, readU32 } from '@trunkline/proto';
import type { Queue } from '../queue.js';
import { CachedChunk } from '../storage/chunk-cache.js';
import { OWN_FLAGS, PUBLISHER_FLAGS, stamp } from '../storage/stored-message.js';
import { type Confirm, Publisher, type PublishRefusal, type Run } from './publisher.js';

/** A queue remembers at most so many publishers, and forgets the one that was idle for the longest time first. */
export const MAX_PUBLISHERS = 1024;

/** Messages of one queue in one commit. */
export interface PublishBatch {
  readonly queue: Queue;
  readonly chunk: CachedChunk;
  readonly runs: readonly Run[];
}

/** The room that is left in a commit. */
export interface CommitBudget {
  bytes: number;
  messages: number;
}

/**
 * Published messages of one queue that are not stored yet. It accepts or refuses them, gives them their sequences, and
 * confirms them to their publishers.
 */
export class PublishBuffer {
  readonly publishers = new Map<string, Publisher>();
  private lastUsed: Publisher | undefined = undefined;
  private pending: Run[] = [];
  private pendingCount = 0;
  private pendingBytes = 0;
  /** Bytes of messages in commits under way. */
  private committingBytes = 0;
  /** How many messages were ever taken, and of how many the outcome is known. */
  private taken = 0;
  private answered = 0;
  /** Who waits for the outcome of the first so many messages, in order. */
  private readonly waiting = new Fifo<{ readonly taken: number; readonly done: () => void }>();

  constructor(private readonly queue: Queue) {}

  publisher(id: string): Publisher {
    if (this.lastUsed?.id === id) return this.lastUsed;
    const { publishers } = this;
    const publisher = publishers.get(id) ?? new Publisher(id);
    // the map is in order of use: who published last is forgotten last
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
   * Takes messages back to back, with publish numbers from `number` on. The caller must not write the bytes any more.
   * A message that is stored already is confirmed with its sequence, and not stored again.
   */
  publish(
    publisher: Publisher,
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    number: number,
    confirm: Confirm,
  ): void {
    if (number > publisher.last) {
      this.accept(publisher, buffer, start, end, count, number, confirm);
      return;
    }
    let next = number;
    let joined: Run | undefined;
    for (let at = start; at < end; at += readU32(buffer, at)) {
      const known = next > publisher.last ? undefined : publisher.find(next);
      if (known === undefined) this.accept(publisher, buffer, at, at + readU32(buffer, at), 1, next, confirm);
      else if (known === 'forgotten') confirm.refused(next, 1, FORGOTTEN);
      else if (typeof known === 'number') confirm.stored(next, 1, known);
      else {
        if (known !== joined) known.confirm = both(known.confirm, confirm);
        joined = known;
      }
      next++;
    }
  }

  /**
   * Takes messages back to back whose publisher is not remembered: one that is sent again is stored again. The caller must not
   * write the bytes any more. `confirm` gets the numbers from `number` on.
   */
  append(buffer: Uint8Array, start: number, end: number, count: number, number: number, confirm: Confirm): void {
    this.accept(undefined, buffer, start, end, count, number, confirm);
  }

  /** Number of messages that are taken and not stored yet. */
  get count(): number {
    return this.pendingCount + this.queue.assigned - this.queue.last;
  }

  /** Calls `done` when everything that was taken so far is stored or refused, at once if it is. */
  whenSettled(done: () => void): void {
    if (this.answered === this.taken) done();
    else this.waiting.push({ taken: this.taken, done });
  }

  private settled(runs: readonly Run[]): void {
    for (const { count } of runs) this.answered += count;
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
  ): void {
    const refusal = this.refusal(end - start, count);
    if (refusal !== undefined) {
      if (count === 1) confirm.refused(number, 1, refusal);
      else this.acceptEach(publisher, buffer, start, end, number, confirm);
      return;
    }
    const run: Run = { publisher, buffer, start, end, number, count, confirm, sequence: 0 };
    publisher?.added(run);
    this.pending.push(run);
    this.taken += count;
    this.pendingCount += count;
    this.pendingBytes += end - start;
    this.queue.host.queueChanged(this.queue, true);
  }

  /** Accepts a run message by message, as a part of it may still fit. */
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

  private refusal(bytes: number, count: number): PublishRefusal | undefined {
    const { queue } = this;
    if (queue.closed) return { code: 'UNKNOWN_SERVICE', message: 'the queue was deleted', retryable: false };
    const { maxMessage, maxMessages, maxBytes, full } = queue.options;
    if (bytes > maxMessage && count === 1) {
      const message = `the message has ${bytes} bytes, the queue takes at most ${maxMessage}`;
      return { code: 'MESSAGE_TOO_LARGE', message, retryable: false };
    }
    if (queue.damage !== undefined) return { code: 'STORE_DAMAGED', message: queue.damage, retryable: false };
    if (queue.durable) {
      const refusal = queue.host.refusal();
      if (refusal !== undefined) return refusal;
    }
    // any refusal of a run makes the caller try its messages one by one, and only the large one is refused then
    if (bytes > maxMessage) return QUEUE_FULL;
    if (full === 'dropOldest') return undefined;
    if (this.fits(bytes, count, maxMessages, maxBytes)) return undefined;
    // messages that are retained for future groups make room for new ones
    queue.trimConsumed();
    return this.fits(bytes, count, maxMessages, maxBytes) ? undefined : QUEUE_FULL;
  }

  private fits(bytes: number, count: number, maxMessages: number, maxBytes: number): boolean {
    const { queue } = this;
    const messages = queue.depth + this.count + count;
    if (maxMessages > 0 && messages > maxMessages) return false;
    return maxBytes === 0 || queue.bytes + this.committingBytes + this.pendingBytes + bytes <= maxBytes;
  }

  get hasPending(): boolean {
    return this.pending.length > 0;
  }

  /** Takes messages for a commit, as one chunk in which the messages of a publisher stand together. */
  takeBatch(budget: CommitBudget): PublishBatch | undefined {
    const taken = this.takePending(budget);
    if (taken.length === 0) return undefined;
    const byPublisher = new Map<Publisher | undefined, Run[]>();
    let bytes = 0;
    let count = 0;
    for (const run of taken) {
      const runs = byPublisher.get(run.publisher);
      if (runs === undefined) byPublisher.set(run.publisher, [run]);
      else runs.push(run);
      bytes += run.end - run.start;
      count += run.count;
    }
    const { queue } = this;
    const chunk = new CachedChunk(queue.assigned + 1, queue.assigned + count, new Uint8Array(bytes));
    const time = queue.time();
    const runs = [...byPublisher.values()].flat();
    let at = 0;
    let sequence = chunk.first;
    for (const run of runs) {
      chunk.bytes.set(run.buffer.subarray(run.start, run.end), at);
      run.sequence = sequence;
      const flags = run.publisher === undefined ? OWN_FLAGS : PUBLISHER_FLAGS;
      sequence = stamp(chunk.bytes, at, at + run.end - run.start, { sequence, time, flags });
      at += run.end - run.start;
      if (run.publisher === undefined) {
        run.confirm.assigned?.();
        continue;
      }
      run.publisher.ranges.add(run.number, run.count, run.sequence);
      queue.host.publisherChanged(queue, run.publisher);
    }
    queue.assignUpTo(chunk.last);
    this.committingBytes += bytes;
    return { queue, chunk, runs };
  }

  private takePending(budget: CommitBudget): Run[] {
    const { maxBytes } = this.queue.options;
    // a small queue gets small chunks, so that dropping the oldest chunk does not drop everything
    let room = maxBytes > 0 ? Math.min(budget.bytes, Math.ceil(maxBytes / 8)) : budget.bytes;
    let taken = 0;
    while (taken < this.pending.length) {
      const run = this.pending[taken]!;
      const size = run.end - run.start;
      if (taken > 0 && (size > room || run.count > budget.messages)) break;
      room -= size;
      budget.bytes -= size;
      budget.messages -= run.count;
      this.pendingBytes -= size;
      this.pendingCount -= run.count;
      taken++;
    }
    return this.pending.splice(0, taken);
  }

  /** A batch is stored. */
  stored(runs: readonly Run[]): void {
    for (const run of runs) {
      this.committingBytes -= run.end - run.start;
      run.publisher?.settled(run);
      run.confirm.stored(run.number, run.count, run.sequence);
    }
    this.settled(runs);
  }

  /** Nothing of a batch was stored. */
  failed(runs: readonly Run[], refusal: PublishRefusal): void {
    for (const run of runs) {
      this.committingBytes -= run.end - run.start;
      if (run.publisher !== undefined) {
        run.publisher.ranges.remove(run.number, run.count);
        run.publisher.settled(run);
        this.queue.host.publisherChanged(this.queue, run.publisher);
      }
      run.confirm.refused(run.number, run.count, refusal);
    }
    this.settled(runs);
  }

  /** Refuses all messages that are not in a commit yet. */
  refuse(refusal: PublishRefusal): void {
    this.pendingBytes = 0;
    this.pendingCount = 0;
    const runs = this.pending.splice(0);
    for (const run of runs) {
      run.publisher?.settled(run);
      run.confirm.refused(run.number, run.count, refusal);
    }
    this.settled(runs);
  }
}

const QUEUE_FULL: PublishRefusal = Object.freeze({
  code: 'QUEUE_FULL',
  message: 'the queue is at its bound',
  retryable: true,
});
const FORGOTTEN: PublishRefusal = Object.freeze({
  code: 'REQUEST_INVALID',
  message: 'the publish number is older than what the queue remembers of the publisher',
  retryable: false,
});

/** Answers both publishes of a message that was sent again before the first one was stored. */
function both(one: Confirm, other: Confirm): Confirm {
  return {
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
