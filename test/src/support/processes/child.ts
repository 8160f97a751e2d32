import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { followLog } from '../admin-token.js';
import { until } from '../wait.js';

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export interface ChildOptions {
  readonly coverage?: boolean;
  /** Command-line options for Node.js. */
  readonly node?: readonly string[];
  /** Executable to run instead of Node.js. */
  readonly execPath?: string;
}

interface Answer {
  readonly id: number;
  readonly value?: unknown;
  readonly error?: string;
}

interface Waiter {
  resolve(value: unknown): void;
  reject(error: Error): void;
}

const living = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of living) child.kill('SIGKILL');
});

/** A child process whose methods the test calls over IPC. The child is killed when the test process exits. */
export class Child {
  exit: Exit | undefined;
  /** Standard error output so far. */
  stderr = '';
  private readonly process: ChildProcess;
  private readonly waiting = new Map<number, Waiter>();
  private lastCall = 0;

  constructor(script: string, args: readonly string[] = [], options: ChildOptions = {}) {
    const { NODE_V8_COVERAGE: coverage, ...environment } = process.env;
    const env =
      options.coverage && coverage !== undefined ? { ...environment, NODE_V8_COVERAGE: coverage } : environment;
    const file = fileURLToPath(new URL(script, import.meta.url));
    this.process = fork(file, [...args], {
      env,
      // Do not inherit --enable-source-maps, which slows the start.
      execArgv: [...(options.node ?? [])],
      ...(options.execPath === undefined ? {} : { execPath: options.execPath }),
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    living.add(this.process);
    this.process.stderr!.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
    });
    this.process.stderr!.on('data', followLog());
    this.process.on('message', (answer) => this.answered(answer as Answer));
    // Ignore send errors, because the `close` handler rejects the pending calls.
    this.process.on('error', () => {});
    this.process.on('close', (code, signal) => {
      living.delete(this.process);
      this.exit = { code, signal };
      for (const waiter of this.waiting.values()) waiter.reject(new Error(`the process exited: ${this.stderr}`));
      this.waiting.clear();
    });
  }

  get pid(): number {
    return this.process.pid!;
  }

  call<T = void>(method: string, ...args: unknown[]): Promise<T> {
    const id = ++this.lastCall;
    return new Promise<T>((resolve, reject) => {
      this.waiting.set(id, { resolve: resolve as (value: unknown) => void, reject });
      if (this.exit !== undefined) reject(new Error(`the process has exited: ${this.stderr}`));
      else this.process.send({ id, method, args });
    });
  }

  private answered({ id, value, error }: Answer): void {
    const waiter = this.waiting.get(id);
    this.waiting.delete(id);
    if (error === undefined) waiter?.resolve(value);
    else waiter?.reject(new Error(error));
  }

  signal(signal: NodeJS.Signals): void {
    this.process.kill(signal);
  }

  /** Waits until the process has exited. */
  async ended(): Promise<Exit> {
    await until(() => this.exit !== undefined, `process ${this.pid} exits`);
    return this.exit!;
  }

  /** Sends SIGKILL and waits until the process has exited. */
  async kill(): Promise<void> {
    this.process.kill('SIGKILL');
    await this.ended();
  }
}
