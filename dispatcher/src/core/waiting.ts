import { Timer, type Timers } from '@trunkline/proto/internal';

export function sleep(timers: Timers, ms: number): Promise<void> {
  return new Promise((resolve) => timers.start(new Timer({ onTimer: () => resolve() }), ms));
}

/** Rejects with the given error unless the work settles within `ms`. The work is not cancelled. */
export function withDeadline<T>(timers: Timers, ms: number, work: () => Promise<T>, late: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = new Timer({ onTimer: () => reject(late()) });
    timers.start(timer, ms);
    void work()
      .then(resolve, reject)
      .then(() => timers.stop(timer));
  });
}
