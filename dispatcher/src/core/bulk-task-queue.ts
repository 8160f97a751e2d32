import {
  Fifo,
  type Flushable,
  LONGEST_TURN,
  type Resumable,
  reportFault,
  type SessionContext,
} from '@trunkline/proto/internal';

interface BulkTask {
  readonly items: Iterator<unknown>;
  readonly run: (item: never) => void;
}

/**
 * Runs operations on many streams or subscribers in time slices, for example after a reload or a provider disconnect. A
 * task starts synchronously and continues in later event-loop iterations if it exceeds the time slice. Tasks run in
 * order. Other code runs between the slices and must tolerate a half-finished task.
 */
export class BulkTaskQueue implements Resumable, Flushable {
  private readonly waiting = new Fifo<BulkTask>();
  private working = false;
  /** Deadline shared by all tasks started in the current event-loop iteration, in ms. 0 before the first task. */
  private until = 0;

  constructor(private readonly context: SessionContext) {}

  /** Whether unfinished tasks are waiting for a later time slice. */
  get behind(): boolean {
    return this.waiting.size > 0 && !this.working;
  }

  /** Calls `run` for each item. The iterator is consumed lazily, so the collection may change in the meantime. */
  each<Item>(items: Iterator<Item>, run: (item: Item) => void): void {
    this.waiting.push({ items, run });
    if (this.working || this.waiting.size > 1) return;
    const { clock, flusher, turns } = this.context;
    if (this.until === 0) {
      this.until = clock.now() + LONGEST_TURN;
      flusher.add(this);
    }
    if (this.resume(this.until)) turns.add(this);
  }

  /** Calls `run` after all earlier tasks have finished. */
  after(run: () => void): void {
    this.each([undefined].values(), run);
  }

  /** Resolves when all tasks queued so far have finished. */
  settled(): Promise<void> {
    return new Promise((resolve) => this.after(resolve));
  }

  /** Resets the time budget at the end of the event-loop iteration. */
  flush(): void {
    this.until = 0;
  }

  resume(until: number): boolean {
    const { clock } = this.context;
    return !this.work(() => clock.now() >= until);
  }

  /**
   * Runs pending tasks synchronously, without a time limit, until `enough` returns true. Used at shutdown, and to
   * finish cleanup before a limit is enforced.
   */
  runUntil(enough: () => boolean): void {
    if (this.behind && this.work(enough)) this.context.turns.remove(this);
  }

  /** Runs tasks until `enough` returns true. Returns true if no task remains. */
  private work(enough: () => boolean): boolean {
    this.working = true;
    try {
      for (let task = this.waiting.peek(); task !== undefined; task = this.waiting.peek()) {
        if (this.next(task)) this.waiting.shift();
        if (enough()) break;
      }
    } finally {
      this.working = false;
    }
    return this.waiting.size === 0;
  }

  /** Processes one item and returns true if the task has finished. An exception affects only the current item. */
  private next({ items, run }: BulkTask): boolean {
    const { done, value } = items.next();
    if (done) return true;
    try {
      run(value as never);
    } catch (error) {
      reportFault(this.context.onFault, error);
    }
    return false;
  }
}
