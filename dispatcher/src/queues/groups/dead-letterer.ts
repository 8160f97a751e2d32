import { readU32, Timer } from '@trunkline/proto/internal';
import type { Destination } from '../../memory/budget.js';
import type { Confirm, PublishRefusal } from '../publish/publisher.js';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { isForGroup } from '../storage/stored-message.js';
import { ChunkLoader } from './chunk-loader.js';
import { type DeadLetterCause, DeadLetterList } from './dead-letter-list.js';
import type { Group } from './group.js';
import { MAX_UPCOMING, ScatteredReader } from './scattered-reader.js';
import { TurnBudget } from './turn-budget.js';

/** Limits on the messages and bytes in flight to the dead letter queue. One message of any size is always allowed. */
const MAX_SENDING = 256;
const MAX_SENDING_BYTES = 4 * 1024 * 1024;

/** Delay before deferred dead letters are sent again, in milliseconds. */
const DEFERRAL = 1000;

/** The refusal of a dead letter that has to wait for its own destination. Other dead letters are not held up. */
export const DEAD_LETTER_DEFERRED: PublishRefusal = {
  code: 'QUEUE_FULL',
  message: 'the dead letter has no destination with room',
  retryable: true,
};

/** Moves a consumer group's failed messages to the dead letter queue, or drops them if there is none. */
export class DeadLetterer {
  private readonly waiting = new DeadLetterList();
  private readonly deferred = new Map<number, DeadLetterCause>();
  /** The dead letters that stay on disk until a destination has memory again. Other dead letters overtake them. */
  private readonly blocked = new Map<Destination, DeadLetterList>();
  private waitsForMemory = false;
  private readonly deferral = new Timer({ onTimer: () => this.retryDeferred() });
  private sending = 0;
  private sendingBytes = 0;
  private chunk: CachedChunk | undefined = undefined;
  private reader: ScatteredReader | undefined = undefined;
  private running = false;
  private readonly loader: ChunkLoader;
  private readonly budget: TurnBudget;

  constructor(private readonly group: Group) {
    this.loader = new ChunkLoader(group.queue, () => this.run());
    this.budget = new TurnBudget(group.queue, 2 * MAX_SENDING, () => this.run());
  }

  /** Number of messages that have not reached the dead letter queue yet. */
  get size(): number {
    let size = this.waiting.size + this.deferred.size + this.sending;
    if (this.blocked.size > 0) for (const list of this.blocked.values()) size += list.size;
    return size;
  }

  /** Whether dead letters are waiting for their turn, rather than for a destination that has refused them. */
  get isBusy(): boolean {
    return this.waiting.size > 0 && !this.loader.retrying;
  }

  /** Number of dead letters that their destinations have accepted, but not stored yet. */
  get sentCount(): number {
    return this.sending;
  }

  private get isSaturated(): boolean {
    return this.sending >= MAX_SENDING || (this.sending > 0 && this.sendingBytes >= MAX_SENDING_BYTES);
  }

  /** Yields the sequence numbers of the expired messages that are waiting. */
  *expired(): Generator<number> {
    for (const list of [this.waiting, this.deferred, ...this.blocked.values()])
      for (const [sequence, { reason, hasFailed }] of list) if (!hasFailed && reason === 'expired') yield sequence;
  }

  add(sequence: number, count: number, reason: string, hasFailed = true): void {
    this.group.states.deadLetter(sequence, false);
    this.waiting.set(sequence, { count, reason, hasFailed });
    this.run();
  }

  retryLater(): void {
    this.loader.retryLater();
  }

  private run(): void {
    if (this.group.queue.awaitsBroker) return;
    if (this.running || this.loader.loading || this.loader.retrying || this.loader.closed) return;
    this.running = true;
    try {
      for (const [destination, list] of this.blocked) {
        this.drain(list, destination);
        if (list.size === 0) this.blocked.delete(destination);
      }
      this.drain(this.waiting);
    } catch (error) {
      this.loader.retryLater();
      this.group.queue.host.fault(error);
    } finally {
      this.running = false;
    }
    if (this.waiting.size + this.sending === 0) this.chunk = undefined;
    this.awaitMemory();
  }

  /**
   * A message that the dead letter queue rejects is added to `waiting` again during this loop. The loop cannot run
   * forever, because a rejection starts the retry timer, which ends the loop.
   */
  private drain(list: DeadLetterList, blockedBy?: Destination): void {
    const { loader } = this;
    for (let sequence = list.oldest; sequence !== undefined; sequence = list.oldest) {
      const cause = list.get(sequence)!;
      if (this.isSaturated || this.budget.isUsedUp) return;
      if (loader.loading || loader.retrying || loader.closed || blockedBy?.lacksMemory(cause.size!)) return;
      if (!this.process(list, sequence, cause)) return;
    }
  }

  private awaitMemory(): void {
    const { memory } = this.group.queue.host;
    // With memory to spare, the end of a read or a send continues the work.
    if (this.blocked.size === 0 || this.waitsForMemory || !memory.isFull) return;
    this.waitsForMemory = true;
    memory.whenAvailable(() => {
      this.waitsForMemory = false;
      this.run();
    });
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

  /** Dead-letters one message of a list. Returns false if the message must be loaded from the store first. */
  private process(list: DeadLetterList, sequence: number, cause: DeadLetterCause): boolean {
    const { group } = this;
    if (group.isDone(sequence)) {
      list.delete(sequence);
      return true;
    }
    // A message that a redrive is moving must not also go to a further dead letter queue.
    if (group.queue.removed.redriving?.has(sequence)) {
      list.delete(sequence);
      this.defer(sequence, cause);
      return true;
    }
    if (!(cause.hasFailed ? group.queue.keepsFailed : group.queue.hasDeadLetters)) {
      list.delete(sequence);
      this.dropOrRequeue(sequence, cause);
      return true;
    }
    const chunk = this.chunkOf(list, sequence);
    if (chunk === undefined) return false;
    list.delete(sequence);
    // A message that is dropped unread may be addressed to a different consumer group, in which case this group skips
    // it.
    if (isForGroup(chunk.bytes, chunk.offsetOf(sequence), group.name)) this.send(list, chunk, sequence, cause);
    else group.settle(sequence, sequence);
    return true;
  }

  /** If the destination was removed while the message waited, the current options apply, as after a restart. */
  private dropOrRequeue(sequence: number, { reason }: DeadLetterCause): void {
    const { group } = this;
    const { maxDeliveries } = group.queue.options;
    if (maxDeliveries > 0 && group.states.countOf(sequence) >= maxDeliveries) {
      group.failures.noteDiscarded(1, 'delivered too often');
      group.finishDeadLetter(sequence);
      return;
    }
    group.requeue([{ first: sequence, last: sequence }], 0, reason, false);
    group.pump();
  }

  private send(list: DeadLetterList, chunk: CachedChunk, sequence: number, cause: DeadLetterCause): void {
    const { group } = this;
    const at = chunk.offsetOf(sequence);
    const size = readU32(chunk.bytes, at);
    this.budget.spend();
    this.sending++;
    this.sendingBytes += size;
    let isSending = true;
    const end = () => {
      if (!isSending) return;
      isSending = false;
      this.sending--;
      this.sendingBytes -= size;
    };
    const { queue } = group;
    const holdBack = (destinations: readonly Destination[]) => {
      // A message that leaves an in-memory queue needs no additional memory.
      if (!queue.durable) return false;
      const isBehind = (destination: Destination) => list === this.waiting && this.blocked.has(destination);
      const blockedBy = destinations.find((destination) => isBehind(destination) || destination.lacksMemory(size));
      if (blockedBy === undefined) return false;
      end();
      const blocked = this.blocked.get(blockedBy) ?? new DeadLetterList();
      this.blocked.set(blockedBy, blocked.set(sequence, { ...cause, size }));
      return true;
    };
    const { count, reason } = cause;
    const message = { count, reason, bytes: chunk.bytes, at, group: group.name, sequence, holdBack };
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
        if (refusal.code === 'STORE_FULL' && queue.durable) queue.compactor.squeeze();
        this.waiting.set(sequence, cause);
        this.loader.retryLater();
      },
    };
    const publish = () => {
      if (queue.onDeadLetter === undefined) queue.host.deadLetter(queue, message, confirm);
      else queue.onDeadLetter(message, confirm);
    };
    try {
      if (reason === 'expired' && !this.isSaturated) queue.host.paced(publish);
      else publish();
    } catch (error) {
      // The message stays in its queue and is retried, without holding up the others.
      if (isSending) confirm.refused(0, 1, DEAD_LETTER_DEFERRED);
      queue.host.fault(error);
    }
  }

  private chunkOf(list: DeadLetterList, sequence: number): CachedChunk | undefined {
    const { group, chunk } = this;
    if (chunk !== undefined && chunk.first <= sequence && chunk.last >= sequence) return chunk;
    this.chunk = this.reader?.find(sequence) ?? group.heldChunk(sequence) ?? group.queue.chunks.find(sequence);
    if (this.chunk === undefined) this.load(list, sequence);
    return this.chunk;
  }

  private load(list: DeadLetterList, sequence: number): void {
    this.reader ??= new ScatteredReader(this.group);
    const { reader } = this;
    this.loader.load(() => reader.read(sequence, list.first(MAX_UPCOMING)), {
      loaded: (read) => {
        reader.keep(read);
        this.chunk = reader.find(sequence);
        if (this.chunk === undefined) this.skipDamaged(list, sequence);
      },
      failed: (damage) => {
        if (damage !== undefined) this.skipDamaged(list, sequence);
        return damage !== undefined;
      },
    });
  }

  private skipDamaged(list: DeadLetterList, sequence: number): void {
    list.delete(sequence);
    this.group.skipTo(sequence, sequence, 'damaged');
  }

  close(): void {
    this.loader.close();
    this.budget.close();
    this.reader?.evict();
    this.group.queue.timers.stop(this.deferral);
  }
}
