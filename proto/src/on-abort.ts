import { TrunklineError } from './errors.js';

/** The registered callbacks of each abort signal. */
const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Creates the ABORTED error for an aborted signal.
 * @internal
 */
export function aborted(signal: AbortSignal): TrunklineError {
  return TrunklineError.ofCall('ABORTED', undefined, { cause: signal.reason });
}

/**
 * Calls `run` when the signal aborts, and returns a function that unregisters `run`. All callbacks of a signal share
 * one event listener, because Node.js warns of a leak above ten listeners.
 * @internal
 */
export function onAbort(signal: AbortSignal, run: () => void): () => void {
  let all = listeners.get(signal);
  if (all === undefined) {
    all = new Set();
    listeners.set(signal, all);
  }
  const runs = all;
  // Wrap the callback, so that the same function can be registered twice.
  const entry = () => run();
  if (runs.size === 0) signal.addEventListener('abort', runAll);
  runs.add(entry);
  return () => {
    if (runs.delete(entry) && runs.size === 0) signal.removeEventListener('abort', runAll);
  };
}

function runAll(this: AbortSignal): void {
  for (const run of [...(listeners.get(this) ?? [])]) run();
}
