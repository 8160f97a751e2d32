const CHECK_EVERY_MS = 250;

/**
 * Sends SIGTERM to this process when the `npx` that started it has been terminated. `npx` passes signals only to the shell
 * that it runs the command in, which exits and leaves the command running.
 */
export function stopWithNpx(): void {
  const { npm_lifecycle_event: event, npm_lifecycle_script: script = '' } = process.env;
  if (event !== 'npx' || !/^['"]?trunkline\b/.test(script)) return;
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid !== parent) process.kill(process.pid, 'SIGTERM');
  }, CHECK_EVERY_MS).unref();
  // A second signal would cut the graceful shutdown short.
  for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => clearInterval(timer));
}
