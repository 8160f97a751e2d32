import { readU32, Timer } from '@trunkline/proto';
import type { Confirm, PublishRefusal } from '../publish/publisher.js';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { isForGroup } from '../storage/stored-message.js';
import { ChunkLoader } from './chunk-loader.js';
import type { Group } from './group.js';

/** Limits on the messages and bytes in flight to the dead letter queue. One message of any size is always allowed. */
const MAX_SENDING = 256;
const MAX_SENDING_BYTES = 4 * 1024 * 1024;

/** Delay before deferred dead letters are sent again, in milliseconds. */
const DEFERRAL = 1000;

/**
 * The refusal of a dead letter that has to wait for its own destination. Other dead letters are not held up.
 * @internal
 */
export const DEAD_LETTER_DEFERRED: PublishRefusal = {
  code: 'QUEUE_FULL',
  message: 'the dead letter has no destination with room',
  retryable: true,
};

/** The reason for dead-lettering a message, and the message's delivery count. */
interface DeadLetterCause {
  readonly count: number;
  readonly reason: string;
}

/** Moves a consumer group's failed messages to the dead letter queue, or drops them if none is configured. */
export class DeadLetterer {
  private readonly waiting = new Map<number, DeadLetterCause>();
  private readonly deferred = new Map<number, DeadLetterCause>();
  private readonly deferral = new Timer({ onTimer: () => this.retryDeferred() });
  private sending = 0;
  private sendingBytes = 0;
  private chunk: CachedChunk | undefined = undefined;
  private running = false;
  private readonly loader: ChunkLoader;

  constructor(private readonly group: Group) {
    this.loader = new ChunkLoader(group.queue, () => this.run());
  }

  /** Number of messages that have not reached the dead letter queue yet. */
  get size(): number {
    return this.waiting.size + this.deferred.size + this.sending;
  }

  add(sequence: number, count: number, reason: string): void {
    this.group.states.deadLetter(sequence, false);
    this.waiting.set(sequence, { count, reason });
    this.run();
  }

  private run(): void {
    if (this.running || this.loader.loading || this.loader.retrying || this.loader.closed) return;
    const { durable, host } = this.group.queue;
    // The dead letter queue may be in memory, so moving messages out of the store is subject to backpressure.
    if (durable && host.memory.isFull && this.group.queue.hasDeadLetters && this.waiting.size > 0) {
      this.loader.retryLater();
      return;
    }
    this.running = true;
    // A message that the dead letter queue rejects is added to `waiting` again during this loop. The loop cannot run
    // forever, because a rejection starts the retry timer, which ends the loop.
    for (const [sequence, cause] of this.waiting) {
      if (this.sending >= MAX_SENDING || (this.sending > 0 && this.sendingBytes >= MAX_SENDING_BYTES)) break;
      if (this.loader.retrying || this.loader.closed || !this.process(sequence, cause)) break;
    }
    this.running = false;
    if (this.waiting.size + this.sending === 0) this.chunk = undefined;
  }

  private defer(sequence: number, cause: DeadLetterCause): void {
    if (this.loader.closed) return;
    this.deferred.set(sequence, cause);
    // The delay grows with the backlog, which limits the retries to 1,000 messages per second.
    if (!this.deferral.active) this.group.queue.timers.start(this.deferral, Math.max(DEFERRAL, this.size));
    this.run();
  }

  private retryDeferred(): void {
    for (const [sequence, cause] of this.deferred) this.waiting.set(sequence, cause);
    this.deferred.clear();
    this.run();
  }

  /** Dead-letters one message. Returns false if the message must be loaded from the store first. */
  private process(sequence: number, cause: DeadLetterCause): boolean {
    const { group } = this;
    if (group.isDone(sequence)) {
      this.waiting.delete(sequence);
      return true;
    }
    if (!group.queue.hasDeadLetters) {
      this.waiting.delete(sequence);
      group.finishDeadLetter(sequence);
      return true;
    }
    const chunk = this.chunkOf(sequence);
    if (chunk === undefined) return false;
    this.waiting.delete(sequence);
    // A message that is dropped unread may be addressed to a different consumer group, in which case this group skips
    // it.
    if (isForGroup(chunk.bytes, chunk.offsetOf(sequence), group.name)) this.send(chunk, sequence, cause);
    else group.settle(sequence, sequence);
    return true;
  }

  private send(chunk: CachedChunk, sequence: number, cause: DeadLetterCause): void {
    const { group } = this;
    const at = chunk.offsetOf(sequence);
    const size = readU32(chunk.bytes, at);
    this.sending++;
    this.sendingBytes += size;
    const end = () => {
      this.sending--;
      this.sendingBytes -= size;
    };
    const { queue } = group;
    const message = { ...cause, bytes: chunk.bytes, at, group: group.name, sequence };
    const confirm: Confirm = {
      // Commit the dead letter together with the group's state, so that after a crash the message is in exactly one
      // queue.
      assigned: () => {
        group.states.deadLetter(sequence, true);
        group.changed();
      },
      stored: () => {
        end();
        if (this.loader.closed) return;
        group.finishDeadLetter(sequence);
        this.run();
      },
      refused: (_number, _count, refusal) => {
        end();
        group.states.deadLetter(sequence, false);
        if (refusal === DEAD_LETTER_DEFERRED) {
          this.defer(sequence, cause);
          return;
        }
        this.waiting.set(sequence, cause);
        this.loader.retryLater();
      },
    };
    if (queue.onDeadLetter === undefined) queue.host.deadLetter(queue, message, confirm);
    else queue.onDeadLetter(message, confirm);
  }

  private chunkOf(sequence: number): CachedChunk | undefined {
    const { queue } = this.group;
    const has = ({ first, last }: CachedChunk) => first <= sequence && last >= sequence;
    if (this.chunk === undefined || !has(this.chunk)) this.chunk = queue.chunks.find(sequence);
    if (this.chunk !== undefined) return this.chunk;
    this.loader.load(() => queue.chunks.load(sequence), {
      loaded: (chunk) => {
        this.chunk = chunk;
        if (chunk === undefined) this.skipDamaged(sequence);
      },
      failed: (damage) => {
        if (damage !== undefined) this.skipDamaged(sequence);
        return damage !== undefined;
      },
    });
    return undefined;
  }

  private skipDamaged(sequence: number): void {
    this.waiting.delete(sequence);
    this.group.skipTo(sequence, sequence, 'damaged');
  }

  close(): void {
    this.loader.close();
    this.group.queue.timers.stop(this.deferral);
  }
}
