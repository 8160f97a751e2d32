import { type Lenient, MAX_DELAY, TrunklineError } from '@trunkline/proto/internal';
import { collectGarbageEarly, type LogOutput } from '@trunkline/proto/internal/connect';
import { withoutYoungGrowth } from '@trunkline/proto/internal/node';
import { isOpen } from '../routing/plan/clients.js';
import { Daemon, type DaemonOptions, logOf } from './daemon.js';
import type { DaemonLog } from './log.js';
import { fitCompilersTo } from './process-memory.js';

/** Redirects Node.js process warnings to the log, because the default handler blocks on a slow standard error. */
function logWarnings(log: DaemonLog): void {
  for (const listener of process.listeners('warning')) {
    if (listener.name === 'onWarning') process.off('warning', listener);
  }
  process.on('warning', ({ name, message, stack }) => log.warn({ name, message, stack }, 'Node.js warning'));
}

/** Time that a shutdown may take in addition to `drain`, in milliseconds. Bounds the wait for a disk that hangs. */
const STOP_TIMEOUT = 60_000;

/** Exits immediately. If the log writer is blocked, `process.exit` would hang, so the signal is re-raised instead. */
function exitNow(signal: NodeJS.Signals, output: LogOutput | undefined): void {
  if (output?.stuck !== true) process.exit(1);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/** Unlike a direct write, `console.log` ignores a closed standard output. */
function printConsoleUrl({ consoleUrl, dispatcher }: Daemon): void {
  if (consoleUrl !== undefined && isOpen(dispatcher.configuration)) console.log(`Console: ${consoleUrl}`);
}

async function reloadBySignal(daemon: Daemon): Promise<void> {
  const result = await daemon.reloadOrThrow().then(
    () => 'ok',
    (error) => (error instanceof TrunklineError ? error.code : 'HANDLER_FAILED'),
  );
  daemon.dispatcher.core.audit.noteAction({ session: 0, name: 'SIGHUP', role: '', address: '' }, 'reload', '', result);
}

/**
 * Runs a daemon until it is stopped by a signal. SIGHUP reloads the configuration. SIGTERM and SIGINT start a graceful
 * shutdown, and a second such signal exits immediately with code 1, as does a shutdown that takes 60 s longer than
 * `shutdownDelay` and `drain`. A signal during startup takes effect once startup completes. Resolves after shutdown, and
 * rejects with the errors of `Daemon.start`. Without `access` or `tokens`, prints `Daemon.consoleUrl` to standard output.
 */
export async function runDaemon(options: Lenient<DaemonOptions>): Promise<void> {
  collectGarbageEarly();
  const { log, output } = logOf(options);
  logWarnings(log);
  const starting = withoutYoungGrowth(() =>
    Daemon.start({ ...options, log, ...(output === undefined ? {} : { output }) }),
  );
  let stoppedBy: NodeJS.Signals | undefined;
  const { promise: done, resolve: finish } = Promise.withResolvers<unknown>();
  // Ignore a startup failure here, because the `await` below reports it to the caller.
  const once = (act: (started: Daemon) => void) => void starting.then(act, () => {});
  let deadline: NodeJS.Timeout | undefined;
  const exitAfter = (signal: NodeJS.Signals, ms: number) => {
    const giveUp = () => {
      log.error({ signal, ms }, 'shutdown timed out: exiting at once');
      exitNow(signal, output);
    };
    clearTimeout(deadline);
    deadline = setTimeout(giveUp, Math.min(MAX_DELAY, ms));
  };
  const stop = (signal: NodeJS.Signals) => {
    if (stoppedBy !== undefined) {
      log.warn({ signal }, 'second signal: exiting at once');
      exitNow(signal, output);
    }
    stoppedBy = signal;
    exitAfter(signal, STOP_TIMEOUT);
    once((started) => {
      const { shutdownDelay = 0, drain } = started.dispatcher.configuration;
      exitAfter(signal, shutdownDelay + drain + STOP_TIMEOUT);
      void started.stop().then(finish);
    });
  };
  const reload = () => once((started) => void reloadBySignal(started));
  const handlers = { SIGHUP: reload, SIGTERM: stop, SIGINT: stop };
  for (const [signal, handler] of Object.entries(handlers)) process.on(signal, handler);
  try {
    const started = await starting;
    fitCompilersTo(started.dispatcher.core.memory.limit);
    printConsoleUrl(started);
    await done;
    process.off('SIGHUP', reload);
  } catch (error) {
    for (const [signal, handler] of Object.entries(handlers)) process.off(signal, handler);
    throw error;
  } finally {
    clearTimeout(deadline);
    await output?.end();
  }
  if (output?.stuck === true && stoppedBy !== undefined) exitNow(stoppedBy, output);
}
