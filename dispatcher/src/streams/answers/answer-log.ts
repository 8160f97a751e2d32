import { OFFSET, readU32, readU53 } from '@trunkline/proto/internal';
import type { AnswerHolder, ReadCache } from '../../memory/read-cache.js';
import { MAX_SKIPPED, type ResponseReader, type ResponseSource } from '../retained/response-source.js';
import { findResult } from './results.js';

/** Estimated memory overhead of an answer and of each batch of responses in it, in bytes. */
const ANSWER_OVERHEAD = 300;
const RUN_OVERHEAD = 250;

/**
 * All responses of one run of a provider's handler, on a service with the option `cache`. Subscribers that join midway
 * read the log as their snapshot, and `AnswerCache` keeps it after the stream has completed. The responses are freed
 * when neither the stream, the cache nor a reader needs them. When memory is short, only readers that have started
 * keep them, and only while the cache has room for that.
 */
export class AnswerLog implements AnswerHolder, ResponseSource {
  /** Batches of consecutive responses. */
  runs: Uint8Array[] = [];
  /** Number of responses in the run, including those that the log lacks. */
  count = 0;
  /** Sequence number that precedes the first response. */
  dropped = 0;
  /** Whether the log has every response of the run so far. */
  isWhole = true;
  /** Identifies the run at an upstream dispatcher, if that would send the same responses again. */
  origin: string | undefined = undefined;
  /** Called if the responses are evicted. */
  onEvicted: (() => void) | undefined = undefined;
  private bytes = 0;
  private users = 1;
  private readers = 0;
  /** The size that the cache counts for the readers after an eviction. */
  private heldBytes = 0;
  private isOpen = true;
  private generation = 0;

  constructor(
    private readonly cache: ReadCache,
    /** The service whose share of the cache the log uses. */
    readonly owner: object,
    /** Length of the params that identify the answer. */
    private readonly keyLength: number,
    /**
     * The cache that may keep the answer. A reload replaces the service's cache, and an answer that began earlier is
     * then not kept. Undefined after an invalidation, or if the responses come from several upstream subscriptions.
     */
    public destination: object | undefined,
  ) {}

  private get size(): number {
    return ANSWER_OVERHEAD + this.keyLength + this.bytes + this.runs.length * RUN_OVERHEAD;
  }

  /** Copies consecutive responses that have received their sequence numbers. */
  add(buffer: Uint8Array, start: number, end: number, count: number, maxBytes: number): void {
    const generation = readU32(buffer, start + OFFSET.generation);
    if (this.count === 0) this.dropped = readU53(buffer, start + OFFSET.sequence) - 1;
    else if (generation !== this.generation) this.destination = undefined;
    this.generation = generation;
    this.count += count;
    if (!this.isWhole) return;
    this.bytes += end - start;
    const size = this.size + RUN_OVERHEAD;
    if (this.bytes > maxBytes || size > this.cache.answerCapacity) {
      this.lose();
      return;
    }
    this.runs.push(new Uint8Array(buffer.subarray(start, end)));
    this.cache.resizeAnswer(this, size);
  }

  /** Records that a response of the run is missing from the log. Readers that have already started can finish. */
  lose(): void {
    this.isWhole = false;
    this.close();
  }

  /** Called when the stream has finished with the log. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.release();
  }

  retain(): void {
    this.users++;
  }

  release(): void {
    if (--this.users > 0) return;
    this.cache.resizeAnswer(this, 0);
    this.runs = [];
  }

  evict(): void {
    if (this.readers > 0 && this.cache.holdEvicted(this.size)) this.heldBytes = this.size;
    // The readers share this array.
    else this.runs.length = 0;
    this.runs = [];
    this.isWhole = false;
    this.onEvicted?.();
  }

  lastResponse(): Uint8Array | undefined {
    const run = this.runs.at(-1);
    if (run === undefined) return undefined;
    let at = 0;
    while (at + readU32(run, at) < run.length) at += readU32(run, at);
    return run.subarray(at);
  }

  /** Like `lastResponse`, but skips the tombstones that a dispatcher has added for the keys of an earlier run. */
  lastResult(): Uint8Array | undefined {
    for (let index = this.runs.length - 1; index >= 0; index--) {
      const result = findResult(this.runs[index]!, 0, this.runs[index]!.length);
      if (result !== undefined) return result;
    }
    return undefined;
  }

  read(after: number): ResponseReader {
    this.readers++;
    this.retain();
    return new AnswerReader(this, after);
  }

  endRead(): void {
    if (--this.readers === 0 && this.heldBytes > 0) {
      this.cache.releaseEvicted(this.heldBytes);
      this.heldBytes = 0;
    }
    this.release();
  }

  visit(after: number, each: (message: Uint8Array) => void): void {
    for (const run of this.runs) {
      for (let at = 0; at < run.length; at += readU32(run, at)) {
        if (readU53(run, at + OFFSET.sequence) > after) each(run.subarray(at, at + readU32(run, at)));
      }
    }
  }
}

/** Cursor over the responses that an answer had when the cursor was created. */
class AnswerReader implements ResponseReader {
  isOver = false;
  losses = 0;
  private runs: readonly Uint8Array[];
  private readonly runCount: number;
  private index = 0;
  private at = 0;
  private isOpen = true;

  constructor(
    private readonly log: AnswerLog,
    private readonly after: number,
  ) {
    this.runs = log.runs;
    this.runCount = log.runs.length;
  }

  get rows(): number {
    return this.log.count;
  }

  peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    for (let skipped = 0; this.index < this.runCount; skipped++) {
      if (skipped === MAX_SKIPPED) return undefined;
      const run = this.runs[this.index];
      if (run === undefined) {
        this.losses = 1;
        break;
      }
      const message = run.subarray(this.at, this.at + readU32(run, this.at));
      if (readU53(message, OFFSET.sequence) > this.after && wanted(message)) return message;
      this.advance();
    }
    this.isOver = true;
    return undefined;
  }

  advance(): void {
    const run = this.runs[this.index];
    if (run === undefined) return;
    this.at += readU32(run, this.at);
    if (this.at < run.length) return;
    this.index++;
    this.at = 0;
  }

  hold(): void {}

  close(): void {
    if (this.isOpen) this.log.endRead();
    this.isOpen = false;
    this.runs = [];
  }
}
