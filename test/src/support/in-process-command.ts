// Starting the CLI takes half a second of CPU time, and most commands then need only a few milliseconds.
import { Readable } from 'node:stream';
import { mock, type TestContext } from 'node:test';
import { stdout } from '../../../cli/dist/output.js';
import { run } from '../../../cli/dist/run.js';
import { CommandOutput, type RunOptions, trunkline } from './command.js';

type Options = Pick<RunOptions, 'input'>;
type Command = CommandOutput & { readonly exited: Promise<number | NodeJS.Signals> };

let startsProcesses = false;
/** Commands run one at a time, because they share the standard streams. */
let previous: Promise<unknown> = Promise.resolve();

/** Makes `trunklineInProcess` start a process after all. The long tests use it to repeat the short ones. */
export function useProcesses(): void {
  startsProcesses = true;
}

async function capture(args: readonly string[], { input = '' }: Options, output: CommandOutput): Promise<number> {
  const stdin = Readable.from([Buffer.from(input)]);
  const written: Buffer[] = [];
  const mocks = [
    mock.getter(process, 'stdin', () => stdin),
    mock.method(stdout, 'write', (part: string | Uint8Array) => void written.push(Buffer.from(part))),
    mock.method(process.stderr, 'write', (text: string) => {
      output.err += text;
      return true;
    }),
  ];
  try {
    return await run(args);
  } finally {
    for (const each of mocks) each.mock.restore();
    output.out = Buffer.concat(written).toString();
  }
}

/** Runs a `trunkline` command in the test process. The command must end without the help of a later command. */
export function trunklineInProcess(context: TestContext, args: readonly string[], options: Options = {}): Command {
  if (startsProcesses) return trunkline(context, args, options);
  const output = new CommandOutput();
  const exited = previous.then(() => capture(args, options, output));
  previous = exited.catch(() => {});
  return Object.assign(output, { exited });
}
