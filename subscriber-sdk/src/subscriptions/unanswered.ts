/** Counts the unanswered requests that were made between two calls of `client.answered()`. */
export interface RequestBatch {
  left: number;
  done: (() => void) | undefined;
}

/** Counts requests that have no reply yet, so that one promise can wait for any number of them. */
export class Unanswered {
  private batch: RequestBatch = { left: 0, done: undefined };
  private before: Promise<void> = Promise.resolve();

  /** Counts a new request. Pass the result to `answered` exactly once. */
  add(): RequestBatch {
    this.batch.left++;
    return this.batch;
  }

  answered(batch: RequestBatch): void {
    if (--batch.left === 0) batch.done?.();
  }

  /** Resolves when every request added so far has a reply. */
  all(): Promise<void> {
    const { batch: wave, before } = this;
    if (wave.left === 0) return before;
    this.batch = { left: 0, done: undefined };
    const answered = new Promise<void>((resolve) => {
      wave.done = resolve;
    });
    this.before = before.then(() => answered);
    return this.before;
  }
}
