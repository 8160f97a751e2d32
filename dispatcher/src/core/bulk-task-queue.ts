import { Fifo, type Flushable, LONGEST_TURN, type Resumable, reportFault, type SessionContext } from '@trunkline/proto';

interface MassEvent {
  readonly items: Iterator<unknown>;
  readonly run: (item: never) => void;
}

/**
 * What happens to very many streams or subscribers at once: a provider leaves, a session ends, the table changes. It
 * happens at once as far as `LONGEST_TURN` allows, and the rest goes on in later turns (`Turns`). The events keep their
 * order; requests, responses and timers come in between, so each of them has to cope with what is half done.
 */
export class BulkTaskQueue implements Resumable, Flushable {
  private readonly waiting = new Fifo<MassEvent>();
  private working = false;
  /** When the time of the running step is over, ms: all events of a step share it. 0 before the first one. */
  private until = 0;

  constructor(private readonly context: SessionContext) {}

  /** Whether something is half done. */
  get behind(): boolean {
    return this.waiting.size > 0 && !this.working;
  }

  /** Calls `run` for each item. The items are read as it goes on, so they may change until their turn comes. */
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

  /** Calls `run` when all events before it are done with. */
  after(run: () => void): void {
    this.each([undefined].values(), run);
  }

  /** Resolves when all events so far are done with. */
  settled(): Promise<void> {
    return new Promise((resolve) => this.after(resolve));
  }

  /** The step is over. */
  flush(): void {
    this.until = 0;
  }

  resume(until: number): boolean {
    const { clock } = this.context;
    return !this.work(() => clock.now() >= until);
  }

  /**
   * Goes on at once until `enough`, however long that takes. For what must not be half done: what is gone must not count
   * against a bound, and a stop leaves nothing behind.
   */
  runUntil(enough: () => boolean): void {
    if (this.behind && this.work(enough)) this.context.turns.remove(this);
  }

  /** Returns whether everything is done. */
  private work(enough: () => boolean): boolean {
    this.working = true;
    try {
      for (let event = this.waiting.peek(); event !== undefined; event = this.waiting.peek()) {
        if (this.next(event)) this.waiting.shift();
        if (enough()) break;
      }
    } finally {
      this.working = false;
    }
    return this.waiting.size === 0;
  }

  /** Returns whether the event is done with. A fault concerns one item only. */
  private next({ items, run }: MassEvent): boolean {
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
