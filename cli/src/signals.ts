import { Failure, interruptedBy } from './exit.js';

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Calls `run` on the first termination signal. A second signal terminates the process immediately. Returns a function
 * that removes the handlers.
 */
export function onSignal(run: (signal: NodeJS.Signals) => void): () => void {
  const off = () => {
    for (const signal of signals) process.off(signal, first);
  };
  const first = (signal: NodeJS.Signals) => {
    off();
    run(signal);
  };
  for (const signal of signals) process.on(signal, first);
  return off;
}

/** Runs `work` with a signal that a termination signal aborts. The abort reason is a `Failure` with the exit code. */
export async function interruptible<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const off = onSignal((signal) => controller.abort(new Failure(interruptedBy(signal), `interrupted by ${signal}`)));
  try {
    return await work(controller.signal);
  } finally {
    off();
  }
}
