import { existsSync } from 'node:fs';
import type { ConfigurationError } from '@trunkline/dispatcher';
import { TrunklineError } from '@trunkline/proto';
import type { Command, Input } from '../command.js';
import { Exit, Failure, failureOf } from '../exit.js';
import { stopWithNpx } from '../npx.js';
import { printError } from '../output.js';

/**
 * Configuration file names to look for in the current directory if `--config` is omitted. `trunkline init` creates a
 * file with the first name.
 */
const defaultFiles: readonly string[] = ['trunkline.json', 'trunkline.jsonc'];
/** Time for pending output to be written after the dispatcher has stopped. */
const EXIT_DELAY_MS = 1000;

export const dispatcher: Command = {
  name: 'dispatcher',
  summary: 'run a dispatcher',
  operands: '[--config FILE]',
  count: { min: 0, max: 0 },
  options: {
    config: {
      value: 'FILE',
      help: `configuration file (default: ${defaultFiles.join(' or ')} in the current directory)`,
    },
  },
  details: `Logs JSON lines to standard error. SIGHUP reloads the configuration, unless the file is invalid.
SIGTERM or SIGINT starts a graceful shutdown, limited by the "drain" setting. A second signal exits immediately.
Without "access" or "tokens", it prints a link to the console, with a generated admin token, to standard output.

Exit codes: 1 address in use, 2 invalid configuration (printed as FILE:LINE:COLUMN: PATH: message).`,
  async run(input: Input): Promise<number> {
    const file = input.text('config') ?? defaultFile('dispatcher requires --config FILE');
    // Load in two steps, because Node.js opens many modules of one import at once and can exceed a low file limit.
    const { ConfigurationError, formatChecks } = await import('@trunkline/dispatcher/internal/config');
    const { runDaemon } = await import('@trunkline/dispatcher');
    stopWithNpx();
    try {
      await runDaemon({ file });
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw withAdvice(error, file);
      const { problems } = error as ConfigurationError;
      process.stderr.write(`${formatChecks([{ file, problems }]).join('\n')}\n`);
      throw new Failure(Exit.USAGE, '');
    } finally {
      // A handler module may have left a timer or socket open, which must not keep a stopped dispatcher alive.
      setTimeout(() => process.exit(), EXIT_DELAY_MS).unref();
    }
    return Exit.OK;
  },
};

/** Suggested remedies for startup errors, keyed by error code. */
const advice: Readonly<Record<string, (file: string, message: string) => string>> = {
  ADDRESS_IN_USE: (file, message) =>
    `stop the process that uses the address (perhaps another dispatcher), or change "${keyOf(message)}" in ${file}`,
  ADDRESS_INVALID: (file, message) => `change "${keyOf(message)}" in ${file}`,
  STORE_LOCKED: (file) => `stop the dispatcher that uses the directory, or change "dataDirectory" in ${file}`,
  STORE_FAILED: (file) => `give this user write permission, or change "dataDirectory" in ${file}`,
  STORE_FULL: (file) => `free some disk space, or change "dataDirectory" in ${file}`,
};

/** Returns the configuration key that holds the address mentioned in an error message. */
function keyOf(message: string): string {
  const scheme = /\b(http|amqp)s?:\/\//.exec(message);
  return scheme === null ? 'listen' : scheme[0] === 'amqps://' ? 'amqp.tls' : scheme[1]!;
}

/** Adds a second line with a suggested remedy to a startup error, keeping its exit code. */
function withAdvice(error: unknown, file: string): unknown {
  const { exit, message } = failureOf(error);
  const next = error instanceof TrunklineError ? advice[error.code] : undefined;
  return next === undefined ? error : new Failure(exit, `${message}\n  ${next(file, message)}`);
}

/**
 * Returns the configuration file in the current directory.
 * @throws Failure USAGE, with a message that starts with `requirement`.
 */
export function defaultFile(requirement: string): string {
  const file = defaultFiles.find((name) => existsSync(name));
  if (file === undefined) {
    const reason = `there is no ${defaultFiles[0]} in the current directory (run trunkline init to create one)`;
    throw new Failure(Exit.USAGE, `${requirement}: ${reason}`);
  }
  printError(`using ${file} from the current directory`);
  return file;
}
