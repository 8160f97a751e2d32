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
