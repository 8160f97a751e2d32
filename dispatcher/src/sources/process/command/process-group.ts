import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { constants } from 'node:os';
import { Readable } from 'node:stream';
import { TrunklineError } from '@trunkline/proto';
import type { Exited, RunningCommand } from '../io.js';
import type { Watchdog } from './watchdog.js';

/** Interval for polling whether a process group is empty after its command has exited, in milliseconds. */
const POLL_MS = 20;

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: 'command not found',
  EACCES: 'permission denied',
  E2BIG: 'argument list too long',
};

/** A command running in its own process group, so that its child processes can be stopped with it. */
export class ProcessGroup implements RunningCommand {
  private readonly ending = Promise.withResolvers<void>();
  readonly gone = this.ending.promise;
  readonly exited: Promise<Exited>;
  private readonly pid: number;
  private killTimer: NodeJS.Timeout | undefined = undefined;
  private pollTimer: NodeJS.Timeout | undefined = undefined;
  private state: 'running' | 'exited' | 'gone' = 'running';

  private constructor(
    private readonly child: ChildProcess,
    private readonly watchdog: Watchdog,
  ) {
    this.pid = child.pid!;
    watchdog.add(this.pid);
    this.exited = new Promise((resolve) => {
      child.once('exit', (code, signal) => {
        this.state = 'exited';
        // Stop any child processes that the command left running.
        this.pollTimer = setInterval(() => this.signal(0) || this.left(), POLL_MS);
        this.terminate();
        resolve(exitOf(code, signal));
      });
    });
  }

  /** @throws TrunklineError REFUSED if the command cannot be started. */
  static async start(
    command: string,
    args: readonly string[],
    options: Pick<SpawnOptions, 'env' | 'cwd' | 'stdio'>,
    watchdog: Watchdog,
  ): Promise<ProcessGroup> {
    try {
      const child = spawn(command, args, { detached: true, ...options });
      if (child.pid === undefined) throw (await once(child, 'error'))[0];
      return new ProcessGroup(child, watchdog);
    } catch (cause) {
      const { code = '', message } = cause as NodeJS.ErrnoException;
      throw new TrunklineError('REFUSED', `cannot start ${command}: ${REASONS[code] ?? message}`, { cause });
    }
  }

  get stdout(): Readable {
    return this.child.stdout!;
  }

  /** Empty if the command inherits the standard error of this process. */
  get stderr(): Readable {
    // A daemon that the command has left behind may hold the pipe open, which must not keep this process alive.
    return (this.child.stderr as Socket | null)?.unref() ?? Readable.from([]);
  }

  stop(): void {
    this.stdout.destroy();
    // The ID of a process group that has ended may have been reused.
    if (this.state !== 'gone') this.terminate();
  }

  /** Sends SIGTERM to the group, followed by SIGKILL after the grace period. */
  private terminate(): void {
    if (!this.signal('SIGTERM')) this.left();
    else this.killTimer ??= setTimeout(() => this.kill(), this.watchdog.killAfterMs);
  }

  /** Sends SIGKILL to the group without waiting for the processes to exit. */
  kill(): void {
    this.signal('SIGKILL');
    this.left();
  }

  /** Sends a signal to the group. Returns false if the group has no processes left. */
  private signal(signal: NodeJS.Signals | 0): boolean {
    try {
      return process.kill(-this.pid, signal);
    } catch {
      return false;
    }
  }

  private left(): void {
    // Postpone the cleanup if the command's `exit` event has not fired yet. The handler of that event calls this method
    // again.
    if (this.state === 'running') return;
    this.state = 'gone';
    clearTimeout(this.killTimer);
    clearInterval(this.pollTimer);
    this.watchdog.remove(this.pid);
    this.ending.resolve();
  }
}

function exitOf(code: number | null, signal: NodeJS.Signals | null): Exited {
  if (signal === null) return { exit: code ?? 0, message: '' };
  return { exit: 128 + constants.signals[signal], message: `ended by ${signal}` };
}
