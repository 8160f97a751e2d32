import { type Log, printableJson } from '@trunkline/proto/internal';
import { LogOutput } from '@trunkline/proto/internal/connect';
import { pino } from 'pino';
import { withSourcePositions } from './stack-trace.js';

/** The logger interface that a daemon requires. A pino logger satisfies it. */
export interface DaemonLog extends Log {
  /** Minimum level to log. The daemon sets it from the configuration. */
  level: string;
}

const serializeError = pino.stdSerializers.wrapErrorSerializer((error) =>
  typeof error?.stack === 'string' ? Object.assign(error, { stack: withSourcePositions(error.stack) }) : error,
);

/** Creates a logger that writes JSON lines to standard error and never blocks on a slow reader. */
export function createLog(): { readonly log: DaemonLog; readonly output: LogOutput } {
  const output = new LogOutput((lines) =>
    log.warn({ lines }, 'dropped log lines because the reader of the log was too slow'),
  );
  const options = {
    base: null,
    timestamp: pino.stdTimeFunctions.isoTime,
    // Errors need a serializer because their properties are not enumerable.
    serializers: { err: serializeError, error: serializeError, cause: serializeError },
  };
  // Escape control characters, because peers supply some logged strings and the log may be shown in a terminal.
  const log = pino(options, { write: (lines: string) => output.write(printableJson(lines)) });
  return { log, output };
}
