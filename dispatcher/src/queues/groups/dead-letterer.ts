import { readU32, Timer } from '@trunkline/proto';
import type { Confirm } from '../publish/publisher.js';
import type { CachedChunk } from '../storage/chunk-cache.js';
import { damageOf } from '../storage/chunk-source.js';
import type { Group } from './group.js';

/**
 * At most so many messages and bytes are on their way to the dead letter queue at a time; one message always may be.
 */
const MAX_SENDING = 256;
const MAX_SENDING_BYTES = 4 * 1024 * 1024;
/** After the dead letter queue refused a message, or the message could not be read, ms. */
const RETRY_AFTER = 1000;

/** Why a message becomes a dead letter, and how often it was delivered before. */
interface DeadLetterCause {
  readonly count: number;
  readonly reason: string;
}

/** Moves messages of a group to the dead letter queue, or drops them where the queue has none. */
export class DeadLetterer {
  private readonly waiting = new Map<number, DeadLetterCause>();
  private sending = 0;
  private sendingBytes = 0;
  private chunk: CachedChunk | undefined = undefined;
  private loading = false;
  private running = false;
  private closed = false;
  private readonly retry = new Timer({ onTimer: () => this.run() });

  constructor(private readonly group: Group) {}

  /** Number of messages that have not reached the dead letter queue yet. */
  get size(): number {
    return this.waiting.size + this.sending;
  }

  add(sequence: number, count: number, reason: string): void {
    this.group.states.deadLetter(sequence, false);
    this.waiting.set(sequence, { count, reason });
    this.run();
  }

  private run(): void {
    if (this.running || this.loading || this.retry.active || this.closed) return;
    this.running = true;
    // a refused message is added behind the others and starts the retry timer, which ends this loop
    for (const [sequence, cause] of this.waiting) {
      if (this.sending >= MAX_SENDING || (this.sending > 0 && this.sendingBytes >= MAX_SENDING_BYTES)) break;
      if (this.retry.active || this.closed || !this.process(sequence, cause)) break;
    }
    this.running = false;
    if (this.size === 0) this.chunk = undefined;
  }

  /** Returns false if the message has to be read from the store first. */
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
    this.send(chunk, sequence, cause);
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
      // the dead letter and the group's records are in one commit: after a kill the message is in exactly one queue
      assigned: () => {
        group.states.deadLetter(sequence, true);
        group.changed();
      },
      stored: () => {
        end();
        if (this.closed) return;
        group.finishDeadLetter(sequence);
        this.run();
      },
      refused: () => {
        end();
        group.states.deadLetter(sequence, false);
        this.waiting.set(sequence, cause);
        this.pause();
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
    this.loading = true;
    queue.chunks.load(sequence).then(
      (chunk) => {
        this.loading = false;
        this.chunk = chunk;
        if (chunk === undefined) this.lost(sequence);
        this.run();
      },
      (error: unknown) => {
        this.loading = false;
        if (damageOf(error) === undefined) this.pause();
        else this.lost(sequence);
        this.run();
      },
    );
    return undefined;
  }

  private lost(sequence: number): void {
    this.waiting.delete(sequence);
    if (!this.closed) this.group.skipTo(sequence, sequence, 'damaged');
  }

  private pause(): void {
    if (!this.closed) this.group.queue.timers.start(this.retry, RETRY_AFTER);
  }

  close(): void {
    this.closed = true;
    this.group.queue.timers.stop(this.retry);
  }
}
