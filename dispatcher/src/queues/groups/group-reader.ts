import type { CachedChunk } from '../storage/cached-chunk.js';
import { ReadWindow } from '../storage/read-window.js';
import { ChunkLoader, type LoadHandlers } from './chunk-loader.js';
import type { Group } from './group.js';
import type { KeyOrder } from './key-order.js';
import { State } from './message-page.js';
import { MAX_UPCOMING, ScatteredReader } from './scattered-reader.js';

/**
 * A read of retries includes the delayed messages that are due within this time, in ms. New messages wait while a retry
 * is being read, so they would never get a turn if each retry needed a read.
 */
const DUE_AHEAD = 1000;

/**
 * Reads a consumer group's messages from the queue's cache, or from the store if the group is lagging. It reads ahead of
 * the unread messages, and leaves those that have returned to a `ScatteredReader`.
 */
export class GroupReader extends ReadWindow {
  /** Location of the next unread message, while that message is in memory. */
  private cursor: { chunk: CachedChunk; sequence: number; at: number } | undefined = undefined;
  /** The next read starts after this message: the end of the first quarter of the latest read. */
  private readAheadAfter = 0;
  /** The read position at the end of the previous delivery round. */
  private restedAt = 0;
  /** The message that the current or last delivery round could not find in memory, or 0. */
  private missing = 0;
  private returned: ScatteredReader | undefined = undefined;
  private readonly loader: ChunkLoader;

  constructor(
    private readonly group: Group,
    /** Called when a chunk of messages has been loaded from the store or found to be damaged. */
    resume: () => void,
  ) {
    super(group.queue);
    this.loader = new ChunkLoader(group.queue, resume);
  }

  /** Whether the message that was asked for last is still needed, and has yet to arrive from the store. */
  get isWaiting(): boolean {
    return this.missing > 0 && !this.group.isDone(this.missing) && !this.loader.retrying;
  }

  /** Returns the chunk that holds a message, if this reader has it. */
  held(sequence: number): CachedChunk | undefined {
    const { cursor } = this;
    if (cursor !== undefined && cursor.chunk.first <= sequence && cursor.chunk.last >= sequence) return cursor.chunk;
    return this.returned?.find(sequence) ?? this.find(sequence);
  }

  /**
   * Returns the in-memory chunk that holds a message. On a cache miss, starts loading the chunk from the store and
   * returns undefined.
   */
  chunkAt(sequence: number): CachedChunk | undefined {
    const held = this.held(sequence);
    if (held !== undefined) return held;
    const isUnread = sequence >= this.group.next;
    const resident = this.queue.chunks.cache.find(sequence);
    if (resident === undefined) {
      this.missing = sequence;
      if (this.loader.loading) return undefined;
      if (isUnread) this.fetchUnread(sequence);
      else this.fetchReturned(sequence);
      return undefined;
    }
    const chunk = resident.open(this.queue.host);
    if (chunk !== resident) this.keep([chunk]);
    else if (isUnread && this.chunks.length > 0) this.keep([]);
    return chunk;
  }

  /** Consumers will ask for all messages, so their first read already has the full size. */
  protected override read(sequence: number): Promise<CachedChunk[]> {
    return this.group.consumerCount > 0 ? this.queue.chunks.read(sequence) : super.read(sequence);
  }

  /** Keeps the result of a read from the store, after the `unread` chunks of earlier reads. */
  private keepRead(chunks: readonly CachedChunk[], unread: readonly CachedChunk[] = []): void {
    this.readAheadAfter = chunks[(chunks.length - 1) >> 2]?.last ?? Number.POSITIVE_INFINITY;
    this.keep([...unread, ...chunks]);
  }

  protected override report(): void {
    const chunk = this.queue.durable ? this.cursor?.chunk : undefined;
    super.report(this.bytes + (chunk !== undefined && this.find(chunk.first) !== chunk ? chunk.size : 0));
  }

  protected override onIdle(): void {
    if (this.group.consumerCount === 0) this.evict();
  }

  override evict(): void {
    this.cursor = undefined;
    super.evict();
  }

  offsetOf(chunk: CachedChunk, sequence: number): number {
    const { cursor } = this;
    if (cursor !== undefined && cursor.chunk === chunk && cursor.sequence === sequence) return cursor.at;
    return chunk.offsetOf(sequence);
  }

  /**
   * Moves the read position to the message with the given sequence number. `at` is the message's byte offset, if the
   * message is in `chunk`.
   */
  advance(chunk: CachedChunk, sequence: number, at: number): void {
    this.group.advanceTo(sequence);
    const before = this.cursor?.chunk;
    if (sequence > chunk.last) this.release(chunk);
    else this.cursor = { chunk, sequence, at };
    if (this.cursor?.chunk !== before) this.report();
  }

  /** Drops the reference to a fully read chunk, so that a group that has caught up holds no messages in memory. */
  private release({ last }: CachedChunk): void {
    this.cursor = undefined;
    const newest = this.chunks[this.chunks.length - 1];
    if (newest === undefined) return;
    if (newest.last <= last) this.keep([]);
    else if (last >= this.readAheadAfter) this.readAhead(newest.last + 1);
  }

  /** Starts loading the next chunks while the group still has messages to deliver, so that it need not wait for them. */
  private readAhead(sequence: number): void {
    const { group, loader, queue } = this;
    if (loader.loading || sequence > queue.last || queue.chunks.cache.find(sequence) !== undefined) return;
    loader.load(() => this.read(sequence), {
      loaded: (chunks) => {
        const unread = this.chunks.filter(({ last }) => last >= group.next);
        this.keepRead(chunks, unread);
      },
      // `fetchUnread` repeats the read and handles the error when the group reaches these messages.
      failed: () => true,
    });
  }

  beginRound(): void {
    this.missing = 0;
  }

  /**
   * Ends a delivery round. Releases the chunks if the read position has passed them all. Without a consumer, they stay
   * only while that position moves.
   */
  rest(): void {
    const { next, states, members } = this.group;
    if (this.cursor !== undefined && this.cursor.chunk.last < next) {
      this.cursor = undefined;
      this.report();
    }
    const newest = this.chunks[this.chunks.length - 1];
    if (newest === undefined) return;
    if (newest.last < next && states.readyCount === 0) this.keep([]);
    else if (members.some(({ window }) => window > 0)) return;
    else if (next !== this.restedAt || !this.awaitsRelease) this.releaseWhenIdle();
    this.restedAt = next;
  }

  private fetchUnread(sequence: number): void {
    this.loader.load(() => this.read(sequence), {
      loaded: (chunks) => {
        this.keepRead(chunks);
        this.skipMissing(sequence, chunks[0]);
      },
      failed: this.onFailure(sequence),
    });
  }

  private fetchReturned(sequence: number): void {
    this.returned ??= new ScatteredReader(this.group);
    const { returned } = this;
    this.loader.load(() => returned.read(sequence, this.upcoming(sequence, returned)), {
      loaded: (read) => {
        returned.keep(read);
        this.skipMissing(sequence, read.chunks[0]);
      },
      failed: this.onFailure(sequence),
    });
  }

  /** Returns the messages that will be needed after `sequence`, the most urgent first. */
  private upcoming(sequence: number, returned: ScatteredReader): number[] {
    const { keyOrder } = this.group;
    const isByKey = keyOrder !== undefined && !keyOrder.isRelisting;
    const upcoming = isByKey ? this.upcomingByKey(sequence, keyOrder, returned) : this.upcomingInSequence(sequence);
    return upcoming.filter((each) => this.find(each) === undefined);
  }

  /** Returns the ready messages from `sequence` on, and the delayed ones that will soon be delivered among them. */
  private upcomingInSequence(sequence: number): number[] {
    const { states } = this.group;
    const ready: number[] = [];
    for (const each of states.ready(sequence)) if (ready.push(each) === MAX_UPCOMING) break;
    const end = ready.length < MAX_UPCOMING ? Number.POSITIVE_INFINITY : ready.at(-1)!;
    const due = states.dueBy(this.queue.time() + DUE_AHEAD, MAX_UPCOMING).filter((each) => each < end);
    return [...ready, ...due];
  }

  /**
   * Returns the messages of the next turns, their successors, and those that are about to be due. Held messages in
   * sequence order would mostly belong to one key, which can use one per commit.
   */
  private upcomingByKey(sequence: number, order: KeyOrder, returned: ScatteredReader): number[] {
    const { states } = this.group;
    const soon = this.queue.time() + DUE_AHEAD;
    const { capacity } = returned;
    const scheduled = order.schedule.upcoming(soon, capacity);
    if (states.stateOf(sequence) === State.SCHEDULED) return scheduled;
    const ready = order.turns.upcoming(capacity);
    const isInMemory = (each: number) => returned.has(each) || this.find(each) !== undefined;
    const held = order.toPrefetch([sequence, ...ready], capacity - ready.length, isInMemory);
    const rest = [...states.dueBy(soon, capacity), ...scheduled];
    return [...ready, ...held, ...rest].slice(0, capacity);
  }

  /** Skips the messages between a requested one and the chunk that the store has returned for it. */
  private skipMissing(sequence: number, chunk: CachedChunk | undefined): void {
    const { group, queue } = this;
    const first = chunk?.first ?? queue.last + 1;
    if (first > sequence && sequence > queue.floor) group.skipTo(sequence, first - 1, 'damaged');
  }

  private onFailure(sequence: number): LoadHandlers<unknown>['failed'] {
    const { group, queue } = this;
    return (damage, error) => {
      queue.log.error(
        { failure: 'store', group: group.name, sequence, error: String(error) },
        'failed to read a queue from the store',
      );
      if (damage === undefined || damage.last < sequence) return false;
      group.skipTo(Math.max(sequence, damage.first), damage.last, 'damaged');
      return true;
    };
  }

  close(): void {
    this.loader.close();
    this.returned?.evict();
    this.evict();
  }
}
