/** The requests that were made between two calls of `all`. */
export interface RequestBatch {
  left: number;
  done: (() => void) | undefined;
}

/** Counts the requests that have no answer: one promise for any number of them. */
export class Unanswered {
  private wave: RequestBatch = { left: 0, done: undefined };
  private before: Promise<void> = Promise.resolve();

  /** A request is made. What is returned goes to `answered`, once. */
  add(): RequestBatch {
    this.wave.left++;
    return this.wave;
  }

  answered(wave: RequestBatch): void {
    if (--wave.left === 0) wave.done?.();
  }

  /** Resolves when everything that was added so far is answered. */
  all(): Promise<void> {
    const { wave, before } = this;
    if (wave.left === 0) return before;
    this.wave = { left: 0, done: undefined };
    const answered = new Promise<void>((resolve) => {
      wave.done = resolve;
    });
    this.before = before.then(() => answered);
    return this.before;
  }
}
