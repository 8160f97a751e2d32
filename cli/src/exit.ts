import { constants } from 'node:os';
import { TrunklineError } from '@trunkline/proto';

/** Exit codes of all commands. `sub` and `request` can also exit with the exit code of the provider's command. */
export const Exit = {
  OK: 0,
  /** General failure, such as a closed connection, a stream error or an address in use. */
  FAILED: 1,
  /** The command line or a configuration file is invalid. */
  USAGE: 2,
  /** The dispatcher or the provider rejected the request. */
  REFUSED: 3,
  /** No response arrived within the timeout, or a command has not started. */
  TIMEOUT: 4,
  /** A command may or may not have run. */
  UNKNOWN: 5,
} as const;

/** An error that ends a command with an exit code. The message is printed unless it is empty. */
export class Failure extends Error {
  constructor(
    readonly exit: number,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

const usageCodes: readonly string[] = ['OPTION_INVALID', 'PARAMS_INVALID', 'ADDRESS_INVALID', 'CONFIG_INVALID'];

/** Converts any error to a `Failure` with the appropriate exit code. */
export function failureOf(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof TrunklineError) return new Failure(exitOf(error), `${error.code}: ${error.message}`);
  return new Failure(Exit.FAILED, error instanceof Error ? (error.stack ?? error.message) : String(error));
}

function exitOf({ code }: TrunklineError): number {
  if (code === 'TIMEOUT') return Exit.TIMEOUT;
  return usageCodes.includes(code) ? Exit.USAGE : Exit.FAILED;
}

/** Converts the exit code of a provider's command to the range 0..255. A nonzero code always stays nonzero. */
export function forwardedExit(exit: number): number {
  return exit === 0 ? Exit.OK : exit & 0xff || Exit.FAILED;
}

/** Returns the conventional exit code for a signal: 128 plus the signal number. */
export function interruptedBy(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}
