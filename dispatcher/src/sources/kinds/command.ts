import { list } from '../../options/containers.js';
import type { Dictionary } from '../../options/json.js';
import { duration, integer, string } from '../../options/values.js';
import type { ServiceOf, SourceKind } from './kind.js';
import { checkSnapshots, keepalives, snapshotOptions, stateOptions, when } from './selection.js';
import { refuseKeys, secretStrings } from './values.js';

export const COMMAND_TIMEOUT = '1m';

const lineOptions = { when, keepalives, ...snapshotOptions };

const options = {
  command: list(
    'a list with a program and its arguments',
    'The program and the templates of its arguments. It runs once per stream, without a shell.',
    string('a string', 'The program or one argument.'),
  )
    .with({ minItems: 1, writeOnly: true })
    .having({ secret: 'value', isTemplate: true })
    .required(),
  env: secretStrings('Additional environment variables of the command.', 'The value of the variable.'),
  maxProcesses: integer(
    1,
    100_000,
    'Maximum number of running commands. Further polls wait, and other requests fail with `LIMIT_EXCEEDED`.',
  ).default(100),
  ...stateOptions,
  silence: duration('Time without output after which a command without `every` is stale and is restarted.'),
  ...lineOptions,
  timeout: duration('Time after which a command with `every` is stopped.').with({ default: COMMAND_TIMEOUT }),
};

export const command = {
  name: 'command' as const,
  title: 'commands',
  service: {
    options,
    check(problems, at, given, templates) {
      const refuse = (names: string[], problem: string) => refuseKeys(problems, at, given, names, problem);
      if (given.every === undefined) {
        refuse(['missing', 'timeout', 'saveResults'], 'requires "every"');
        if (given.key === undefined) refuse(['removed'], 'requires "key"');
      } else {
        refuse(['silence', ...Object.keys(lineOptions)], 'cannot be combined with "every"');
        if ((given.each === undefined) !== (given.key === undefined))
          problems.report(at, 'set "each" and "key" together');
      }
      if ('maxSavedAge' in given && given.saveResults !== true)
        problems.report([...at, 'maxSavedAge'], 'requires "saveResults"');
      checkSnapshots(problems, at, given, {});
      if (Array.isArray(given.command)) templates.command([...at, 'command'], given.command);
    },
    hasKeys: ({ key }) => key !== undefined,
  },
} satisfies SourceKind;

/** Whether the lines of a command without `every` are JSON messages from which items are selected. */
export const selectsItems = ({ when, each, where, key, body }: Dictionary): boolean =>
  (when ?? each ?? where ?? key ?? body) !== undefined;

export type CommandServiceDefinition = ServiceOf<typeof command>;
