import { runInTurns } from '../../support/memory-link.js';

interface Task {
  readonly time: number;
  readonly process: SimulatedProcess | undefined;
  readonly run: () => void;
}

/** Runs asynchronous code in virtual time. Promise callbacks finish between two tasks, so a run is deterministic. */
export class Scheduler {
  time = 0;
  /** The next task is the last one. */
  private readonly tasks: Task[] = [];

  after(ms: number, run: () => void, process?: SimulatedProcess): void {
    const time = this.time + ms;
    const index = this.tasks.findLastIndex((task) => task.time > time);
    this.tasks.splice(index + 1, 0, { time, process, run });
  }

  /** Runs tasks for a time, or until `isDone` returns true. */
  run(ms: number, isDone = () => false): Promise<void> {
    return runInTurns(this.running(this.time + ms, isDone));
  }

  private *running(until: number, isDone: () => boolean): Generator<void> {
    for (yield; !isDone() && (this.tasks.at(-1)?.time ?? until) < until; yield) {
      const { time, process, run } = this.tasks.pop()!;
      this.time = time;
      if (process?.isKilled) continue;
      if (process !== undefined && process.frozenUntil > time) this.after(process.frozenUntil - time, run, process);
      else run();
    }
    if (!isDone()) this.time = until;
  }
}

/** A process whose tasks are postponed while it is frozen, and dropped once it is killed. */
export class SimulatedProcess {
  frozenUntil = 0;
  isKilled = false;

  constructor(private readonly scheduler: Scheduler) {}

  readonly pause = (ms: number): Promise<void> => new Promise((resolve) => this.scheduler.after(ms, resolve, this));
}
