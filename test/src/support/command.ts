import { type ChildProcess, spawn } from 'node:child_process';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { followLog } from './admin-token.js';
import { until } from './wait.js';

export const repository = fileURLToPath(new URL('../../../', import.meta.url));
export const binary = fileURLToPath(new URL('../../../cli/bin/trunkline.js', import.meta.url));

/** Timeout for each step of a child process, in milliseconds. On a busy machine, startup alone takes seconds. */
const STEP_LIMIT = 60_000;

export const withoutWaiting = (text: string): string => text.replaceAll(/^.*(?:still trying|waiting: ).*\n/gm, '');

/** What a command has written so far. */
export class CommandOutput {
  out = '';
  err = '';

  /**
   * Standard error without the notices about waiting for a dispatcher or a provider, which appear only on a busy
   * machine.
   */
  get complaints(): string {
    return withoutWaiting(this.err);
  }

  /** Complete lines of standard output. */
  get lines(): string[] {
    return this.out.split('\n').slice(0, -1);
  }

  /** Lines of standard output that are JSON objects. */
  get objects(): Record<string, unknown>[] {
    return this.lines.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line));
  }
}

/** A child process and its output. */
export class RunningCommand extends CommandOutput {
  /** Resolves with the exit code, or with the signal that killed the process. */
  readonly exited: Promise<number | NodeJS.Signals>;
  ended: number | NodeJS.Signals | undefined;

  constructor(readonly child: ChildProcess) {
    super();
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.out += text;
    });
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.err += text;
    });
    child.stderr?.on('data', followLog());
    this.exited = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.ended = signal ?? code ?? -1;
        resolve(this.ended);
      });
    });
  }

  get pid(): number {
    return this.child.pid!;
  }

  until(condition: () => boolean, what: string): Promise<void> {
    const holds = () => {
      if (condition()) return true;
      if (this.ended === undefined) return false;
      throw new Error(`the process exited with ${this.ended} before ${what}\nstdout: ${this.out}\nstderr: ${this.err}`);
    };
    return until(holds, what, STEP_LIMIT).catch((error: Error) => {
      throw new Error(`${error.message}\nstdout: ${this.out}\nstderr: ${this.err}`);
    });
  }

  kill(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | NodeJS.Signals> {
    this.child.kill(signal);
    return this.exited;
  }
}

export interface RunOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Data for standard input. By default, standard input is closed. */
  readonly input?: string | Uint8Array;
  /** Whether standard input stays open after `input`, so that the test can write more. */
  readonly open?: boolean;
  /**
   * Timeout in milliseconds after which the process is killed. By default, the process is killed when the test ends.
   */
  readonly limit?: number;
}

/** Timeout for every `trunkline` command except `dispatcher`, in milliseconds. */
const LIMIT = 240_000;

/** Time between SIGTERM and SIGKILL when a test ends, in milliseconds. */
const GRACE = 2000;

/** Stops a process gracefully if possible, because a killed process writes no coverage data. */
async function endOf(running: RunningCommand): Promise<void> {
  if (running.ended !== undefined) return;
  const late = setTimeout(() => running.child.kill('SIGKILL'), GRACE);
  await running.kill('SIGTERM');
  clearTimeout(late);
}

/** Starts a Node.js script, which is stopped when the test ends. */
export function runScript(context: TestContext, args: readonly string[], options: RunOptions = {}): RunningCommand {
  const env = { ...process.env, ...options.env };
  // With this variable, the child would behave as a test file of the runner.
  delete env.NODE_TEST_CONTEXT;
  const cwd = options.cwd ?? repository;
  const child = spawn(process.execPath, args, {
    env,
    cwd,
    stdio: [options.input === undefined && options.open !== true ? 'ignore' : 'pipe', 'pipe', 'pipe'],
  });
  // The process may exit without reading all of its input.
  child.stdin?.on('error', () => {});
  if (options.open !== true) child.stdin?.end(options.input);
  else if (options.input !== undefined) child.stdin?.write(options.input);
  const running = new RunningCommand(child);
  if (options.limit !== undefined) {
    const limit = setTimeout(() => {
      running.err += `killed after a timeout of ${options.limit} ms\n`;
      running.child.kill('SIGKILL');
    }, options.limit);
    limit.unref();
    running.exited.then(() => clearTimeout(limit));
  }
  context.after(() => endOf(running));
  return running;
}

/** Starts a `trunkline` command, which is stopped when the test ends. */
export function trunkline(context: TestContext, args: readonly string[], options: RunOptions = {}): RunningCommand {
  const limit = args[0] === 'dispatcher' ? {} : { limit: LIMIT };
  return runScript(context, [binary, ...args], { ...limit, ...options });
}

/** Checks whether a process with this ID exists. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
