import { setTimeout as pause } from 'node:timers/promises';

const POLL_MS = 4;

/** The waits of one case. They share a timeout, and all end when the case fails for another reason. */
export class Waits {
  private failure: Error | undefined;

  constructor(private readonly timeoutMs: number) {}

  /** Fails the case. Only the first failure is reported. */
  fail(message: string): void {
    this.failure ??= new Error(message);
  }

  throwIfFailed(): void {
    if (this.failure !== undefined) throw this.failure;
  }

  /** Resolves with the first result of `find` that is neither undefined nor false. */
  async until<T>(what: string, find: () => T | undefined | false, timeoutMs = this.timeoutMs): Promise<T> {
    // Counting the polls instead of reading a clock keeps a pause of the runner from being blamed on the SDK.
    for (let waited = 0; waited <= timeoutMs; waited += POLL_MS) {
      this.throwIfFailed();
      const found = find();
      if (found !== undefined && found !== false) return found;
      await pause(POLL_MS);
    }
    throw new Error(`timed out waiting for ${what}`);
  }
}

/** Removes and returns the first item that matches. */
export function takeFirst<T>(items: T[], matches: (item: T) => boolean): T | undefined {
  const index = items.findIndex(matches);
  return index < 0 ? undefined : items.splice(index, 1)[0];
}
