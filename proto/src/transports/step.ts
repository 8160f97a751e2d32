import { LONGEST_TURN } from '../sessions/turns.js';
import { acceptSlices } from './accept-slices.js';
import { guarded } from './guarded.js';
import type { Settings } from './settings.js';

/**
 * Length of the time slice, in milliseconds, once an event-loop iteration has read `stepBytes`. Reading a sender's whole
 * window at once would leave the receivers' CREDIT messages unread, and the data would have to be buffered for them.
 */
const BULK_TURN = 3;

/** A listener or outgoing link that is notified after each group of received batches (a receive step). */
export interface StepOwner {
  /** Called after a group of received batches has been processed, so that output can be flushed. */
  stepEnd(): void;
}

/**
 * Groups the batches that any number of connections receive in one event-loop iteration into a receive step. The step
 * ends when all available input has been read, or when its batch or byte limit is reached.
 * @internal
 */
export class SocketStep {
  private batches = 0;
  private bytes = 0;
  /** Time at which reading started in the current event-loop iteration. */
  private begun = 0;
  private iterationBytes = 0;
  private scheduled = false;
  private readonly resume: (() => void)[] = [];
  private readonly turn = () => {
    this.scheduled = false;
    this.iterationBytes = 0;
    this.end();
    if (this.resume.length === 0) return;
    // The connection that paused first used most of the previous time slice, so resume it last.
    const [first, ...others] = this.resume.splice(0);
    for (const resume of [...others, first!]) {
      if (acceptSlices.isActive) acceptSlices.defer(resume);
      else resume();
    }
  };

  constructor(
    private readonly owner: StepOwner,
    private readonly settings: Settings,
  ) {}

  /** Call this method before processing each batch. */
  begin(): void {
    this.batches++;
    if (this.scheduled) return;
    this.begun = performance.now();
    this.schedule();
  }

  /** Call this method with the batch size after processing each batch. */
  took(bytes: number): void {
    this.bytes += bytes;
    this.iterationBytes += bytes;
    const { stepBatches, stepBytes } = this.settings;
    if (this.batches >= stepBatches || this.bytes >= stepBytes) this.end();
  }

  /**
   * Whether reading has exceeded its time slice, or the listeners have theirs. If so, stop reading and resume through
   * `later`, so that timers can run.
   */
  get overdue(): boolean {
    if (acceptSlices.isActive) return true;
    const slice = this.iterationBytes >= this.settings.stepBytes ? BULK_TURN : LONGEST_TURN;
    return this.scheduled && performance.now() - this.begun > slice;
  }

  /** Calls `resume` in a later event-loop iteration, after timers and other connections have run. */
  later(resume: () => void): void {
    this.resume.push(resume);
    this.schedule();
  }

  private schedule(): void {
    if (this.scheduled) return;
    this.scheduled = true;
    setImmediate(this.turn);
  }

  private end(): void {
    if (this.batches === 0) return;
    const { bytes } = this;
    this.batches = 0;
    this.bytes = 0;
    guarded(this.settings, () => this.owner.stepEnd());
    this.settings.received(bytes);
  }
}
