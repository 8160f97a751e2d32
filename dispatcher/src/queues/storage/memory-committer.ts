import { type Clock, Timer, type Timers } from '@trunkline/proto/internal';
import { MIB } from '../../options/units.js';
import type { Queue } from '../queue.js';

/** Time after which storing and delivering pauses for one event-loop iteration, in milliseconds. */
const SLICE_MS = 8;
/**
 * The first slice of a wide fan-out, in milliseconds. Slices grow to `SLICE_MS` while a burst lasts, so a short burst
 * hardly delays other clients, and a long one loses little time to pauses.
 */
const FIRST_WIDE_SLICE_MS = 1;
const SLICE_GROWTH = 1 + 1 / 64;
/** A burst has ended when no slice has been used up for this time, in milliseconds. */
const BURST_GAP_MS = 100;
const CHUNK_BYTES = MIB;
const CHUNK_MESSAGES = 2048;

/** Stores the buffered messages of in-memory queues, in time slices so that a wide fan-out does not stall other clients. */
export class MemoryCommitter {
  /** Queues with buffered messages, in round-robin order. */
  private readonly queues = new Set<Queue>();
  /**
   * Time spent since the last pause, in milliseconds. Accumulates over all calls in one event-loop iteration and
   * beyond.
   */
  private spent = 0;
  private sliceMs = SLICE_MS;
  private pausedAt = Number.NEGATIVE_INFINITY;
  private readonly pause = new Timer({ onTimer: () => this.run() });

  constructor(
    private readonly clock: Clock,
    private readonly timers: Timers,
    /** Takes over the queues of wide fan-outs, so that other queues do not wait for their turns and pauses. */
    private readonly wide?: MemoryCommitter,
  ) {}

  add(queue: Queue): void {
    this.queues.add(queue);
  }

  run(): void {
    if (this.queues.size > 0 && !this.pause.active) this.runSlice();
    this.wide?.run();
  }

  private runSlice(): void {
    const now = this.clock.now();
    const start = now - this.spent;
    if (this.wide === undefined && now - this.pausedAt > BURST_GAP_MS) this.sliceMs = FIRST_WIDE_SLICE_MS;
    for (const queue of this.queues) {
      this.queues.delete(queue);
      if (this.wide !== undefined && queue.publishBuffer.isWideFanOut) {
        this.wide.add(queue);
        continue;
      }
      const batch = queue.publishBuffer.takeBatch({ bytes: CHUNK_BYTES, messages: CHUNK_MESSAGES });
      if (queue.publishBuffer.hasPending) this.queues.add(queue);
      try {
        if (batch !== undefined) queue.stored(batch);
      } catch (error) {
        queue.host.fault(error);
      }
      this.spent = this.clock.now() - start;
      if (this.spent < this.sliceMs) continue;
      this.pausedAt = start + this.spent;
      this.sliceMs = Math.min(SLICE_MS, this.sliceMs * SLICE_GROWTH);
      this.spent = 0;
      this.timers.start(this.pause, 0);
      return;
    }
  }

  close(): void {
    this.timers.stop(this.pause);
    this.wide?.close();
  }
}
