/** The requests made between two calls of `all`. */
export interface RequestBatch {
  left: number;
  done: (() => void) | undefined;
}

/** Counts requests that have no reply yet, so that one promise can wait for any number of them. */
export class Unanswered {
  private wave: RequestBatch = { left: 0, done: undefined };
  private before: Promise<void> = Promise.resolve();

  /** Counts a new request. Pass the result to `answered` exactly once. */
  add(): RequestBatch {
    this.wave.left++;
    return this.wave;
  }

  answered(wave: RequestBatch): void {
    if (--wave.left === 0) wave.done?.();
  }

  /** Resolves when every request added so far has a reply. */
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
