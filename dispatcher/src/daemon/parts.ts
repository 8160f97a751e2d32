import type { Log } from '@trunkline/proto';
import type { Configuration } from '../routing/configuration.js';

/** Something that the daemon has started. */
export interface Part {
  /** Reopens the part's files. Called for every requested reload, even one that is then refused. Must not fail. */
  reopen?(): void;
  /** Does the slow work of a requested reload, without any effect. Rejects like `check`. */
  prepare?(next: Configuration): Promise<void>;
  /** @throws TrunklineError CONFIG_INVALID if the part cannot apply the configuration without a restart. */
  check?(next: Configuration): void;
  /** Applies a configuration that the dispatcher has accepted. Must not fail. */
  reload?(effective: Configuration): unknown;
  close?(): unknown;
}

/** The running parts of a daemon, in the order in which they started. */
export class Parts {
  private readonly running: Part[] = [];

  constructor(private readonly log: Log) {}

  add<T extends Part | undefined>(part: T): T {
    if (part !== undefined) this.running.push(part);
    return part;
  }

  reopen(): void {
    for (const part of this.running) part.reopen?.();
  }

  async prepare(next: Configuration): Promise<void> {
    for (const part of [...this.running]) await part.prepare?.(next);
  }

  checksOf(next: Configuration): (() => void)[] {
    return this.running.map((part) => () => part.check?.(next));
  }

  /** Starts the reload of every part at once, so that no client meets a mixture of both configurations. */
  async reload(effective: Configuration): Promise<void> {
    await Promise.all(this.running.map((part) => part.reload?.(effective)));
  }

  /** Closes the parts in reverse order. A failure is logged, and does not keep the other parts open. */
  async close(): Promise<void> {
    for (const part of this.running.splice(0).reverse()) {
      try {
        const closing = part.close?.();
        // Do not yield needlessly: a daemon rejects new work as soon as `stop` is called.
        if (closing instanceof Promise) await closing;
      } catch (error) {
        this.log.error({ err: error }, 'failed to close a part of the dispatcher');
      }
    }
  }
}
