import type { Random } from '@trunkline/proto/internal';
import { hex } from '../../core/hex.js';

/**
 * Maximum number of remembered steps. Above the limit, the oldest is forgotten.
 * @limit Remembered steps of redrives | {count} | A redrive that repeats an older step reports `uncertain`.
 */
const MAX_STEPS = 1024;

/**
 * Remembers the outcome of each step of a redrive, because a client repeats a request after a reconnect. The dispatcher
 * issues the IDs, so it can tell a new step from one that an earlier process may have run.
 */
export class RedriveSteps {
  private readonly outcomes = new Map<string, Promise<object> | undefined>();

  constructor(private readonly random: Random) {}

  issue(): string {
    const id = hex(this.random.bytes(12));
    this.remember(id, undefined);
    return id;
  }

  /** Runs a step, or returns the outcome of its first run. */
  once(id: string, run: (mayHaveRun: boolean) => Promise<object>): Promise<object> {
    const outcome = this.outcomes.get(id) ?? run(!this.outcomes.has(id));
    this.remember(id, outcome);
    return outcome;
  }

  private remember(id: string, outcome: Promise<object> | undefined): void {
    this.outcomes.set(id, outcome);
    if (this.outcomes.size > MAX_STEPS) this.outcomes.delete(this.outcomes.keys().next().value!);
  }
}
