import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Timer } from '@trunkline/proto/internal';
import type { MemoryRuntime } from '../../support/memory-link.js';

/** Answers are counted during this last part of each phase, in ms. */
const COUNTED = 10_000;

export interface Load {
  /** Requests that can be served per second. */
  readonly capacity: number;
  readonly timeout?: number;
  readonly tries?: number;
  /** Duration of each of the two loads, in ms. */
  readonly phase?: number;
  /** Rejects if the request is refused. `signal` is aborted when the requester gives up. */
  attempt(number: number, signal: AbortSignal): Promise<unknown>;
}

export interface Outcome {
  /** Timely answers at the end of the overload, as a fraction of the capacity. */
  readonly during: number;
  /** Fraction of the last requesters that were answered. */
  readonly after: number;
}

export const pause = ({ timers }: MemoryRuntime, ms: number): Promise<void> =>
  new Promise((resolve) => timers.start(new Timer({ onTimer: () => resolve() }), ms));

/** Offers three times the capacity and then 60% of it. Arrivals do not wait for answers. */
export async function overload(t: TestContext, runtime: MemoryRuntime, load: Load): Promise<Outcome> {
  const { capacity, timeout = 5000, tries = 3, phase = 30_000 } = load;
  const began = runtime.time;
  const isCounted = (end: number) => runtime.time - began >= end - COUNTED && runtime.time - began < end;
  const counts = { requesters: 0, open: 0, during: 0, last: 0, after: 0 };
  const once = (number: number) =>
    new Promise<boolean>((resolve) => {
      const abort = new AbortController();
      const timer = new Timer({
        onTimer() {
          resolve(false);
          abort.abort('timeout');
        },
      });
      runtime.timers.start(timer, timeout);
      const end = (isAnswered: boolean) => () => {
        runtime.timers.stop(timer);
        resolve(isAnswered);
      };
      load.attempt(number, abort.signal).then(end(true), end(false));
    });
  const request = async (number: number) => {
    const isLast = isCounted(2 * phase);
    if (isLast) counts.last++;
    counts.open++;
    let isAnswered = false;
    for (let left = tries; left > 0 && !isAnswered; left--) isAnswered = await once(number);
    counts.open--;
    if (isAnswered && isCounted(phase)) counts.during++;
    if (isAnswered && isLast) counts.after++;
  };
  for (let due = 0; due < 2 * phase; due += 1000 / (capacity * (due < phase ? 3 : 0.6))) {
    if (began + due > runtime.time) await runtime.advance(began + due - runtime.time);
    void request(counts.requesters++);
  }
  while (counts.open > 0) await runtime.advance(100);
  const outcome = { during: counts.during / ((capacity * COUNTED) / 1000), after: counts.after / counts.last };
  t.diagnostic(`during ${outcome.during.toFixed(2)}, after ${outcome.after.toFixed(2)}`);
  return outcome;
}

export function assertHolds({ during, after }: Outcome): void {
  assert.ok(during >= 0.8, `${during} of the capacity was answered during the overload`);
  assert.ok(after >= 0.95, `${after} of the requesters were answered after the overload`);
}
