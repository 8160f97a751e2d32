import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { root } from '../docs/repository.js';
import { type DaemonProcess, logOf, startDaemon } from './cli-daemon.js';

/** A dispatcher process with an AMQP listener. */
export interface AmqpDaemon {
  readonly daemon: DaemonProcess;
  /** The AMQP URL, `amqp://127.0.0.1:PORT`. The port changes after a restart. */
  readonly url: string;
}

export async function startAmqp(context: TestContext, more: object = {}): Promise<AmqpDaemon> {
  const configuration = { services: [], amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data', ...more };
  const daemon = await startDaemon(context, configuration);
  return {
    daemon,
    get url() {
      const opened = logOf(daemon.process).find(({ msg }) => msg === 'AMQP port open')!;
      return (opened.amqp as string[])[0]!;
    },
  };
}

export interface ClientRun {
  readonly child: ChildProcess;
  /** Standard output and standard error so far. */
  readonly output: string;
  /** Resolves with the exit code. */
  readonly done: Promise<number | null>;
}

/** Starts a client program in the `amqp-clients` folder. The program is killed when the test ends. */
export function startClient(
  context: TestContext,
  command: string,
  args: readonly string[],
  options: { readonly env?: Readonly<Record<string, string>>; readonly input?: string } = {},
): ClientRun {
  const env = { ...process.env, PYTHONDONTWRITEBYTECODE: '1', ...options.env };
  const child = spawn(command, args, { cwd: folder, env, stdio: ['pipe', 'pipe', 'pipe'] });
  context.after(() => child.kill('SIGKILL'));
  const run = { child, output: '', done: once(child, 'close').then(([code]) => code as number | null) };
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      run.output += text;
    });
  }
  // The program may exit without reading its input.
  child.stdin.on('error', () => {});
  child.stdin.end(options.input ?? '');
  return run;
}

/** Folder of the AMQP client scripts in Python and Ruby. */
const folder = join(root, 'test', 'src', 'amqp-clients');
