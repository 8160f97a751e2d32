import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';

/** Longest pause between two polls, in milliseconds. An asynchronous condition usually queries another process. */
const MAX_PAUSE = { synchronous: 10, asynchronous: 100 };

/**
 * Polls until a condition is true, at first in every event-loop iteration and later with growing pauses.
 * @throws Error that includes `what` if the timeout expires.
 */
export async function until(
  condition: () => boolean | Promise<boolean>,
  what: string,
  timeoutMs = 30_000,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (let round = 0; ; round++) {
    const result = condition();
    if (await result) return;
    if (performance.now() > deadline) throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}`);
    if (round < 50) await nextTurn();
    else await pause(Math.min(round - 49, MAX_PAUSE[result instanceof Promise ? 'asynchronous' : 'synchronous']));
  }
}
