import type { Clock } from '@trunkline/proto/internal';

/** Lets an event through at most once per interval, so that a recurring problem cannot flood the log. */
export class Throttle {
  /** The time at which each kind of event last passed. */
  private readonly passed = new Map<string, number>();

  /** @param maxKeys Maximum number of kinds that pass within one interval, for keys that clients can choose. */
  constructor(
    private readonly clock: Clock,
    private readonly intervalMs: number,
    private readonly maxKeys = Number.POSITIVE_INFINITY,
  ) {}

  /** Whether `maxKeys` was reached at the last event. */
  get isFull(): boolean {
    return this.passed.size >= this.maxKeys;
  }

  /** Returns whether an event of this kind may pass now. If so, its next interval begins. */
  allows(key = ''): boolean {
    const { passed } = this;
    const now = this.clock.now();
    // The map is in order of time, so the expired entries come first.
    for (const [oldest, time] of passed) {
      if (now - time < this.intervalMs) break;
      passed.delete(oldest);
    }
    if (passed.has(key) || passed.size >= this.maxKeys) return false;
    passed.set(key, now);
    return true;
  }
}
