import { buildCommit, dispatcherVersion } from '@trunkline/dispatcher/internal/cli';
import { NO_TOKEN_SENT } from '@trunkline/proto/internal';
import { parseInput, unknownCommand } from './command.js';
import { dispatcher } from './commands/dispatcher.js';
import { Exit, failureOf } from './exit.js';
import { helpOf, overview } from './help.js';
import { printError, stdout } from './output.js';

const helpWords: readonly string[] = ['help', '--help', '-h'];
const versionWords: readonly string[] = ['version', '--version', '-v', '-V'];

async function dispatch(args: readonly string[]): Promise<number> {
  const [name, ...rest] = args;
  if (name !== undefined && versionWords.includes(name)) {
    // As build metadata, the commit leaves the output a valid semantic version.
    stdout.line(buildCommit === undefined ? dispatcherVersion : `${dispatcherVersion}+${buildCommit}`);
    return Exit.OK;
  }
  // The daemon does not load the other commands, which would add to its startup time and resident memory.
  if (name === dispatcher.name) {
    const input = parseInput(dispatcher, rest);
    if (input !== 'help') return dispatcher.run(input);
  }
  const { groups } = await import('./commands/index.js');
  if (name === undefined) {
    process.stderr.write(`${overview(groups)}\n`);
    return Exit.USAGE;
  }
  const asksForHelp = helpWords.includes(name);
  const wanted = asksForHelp ? rest.find((word) => !helpWords.includes(word)) : name;
  if (wanted === undefined) {
    stdout.lines(overview(groups));
    return Exit.OK;
  }
  const entries = groups.flatMap((group) => group.entries);
  const entry = entries.find(({ command }) => command.name === wanted);
  if (entry === undefined) {
    throw unknownCommand(
      wanted,
      entries.map(({ command }) => command.name),
    );
  }
  const input = asksForHelp ? 'help' : parseInput(entry.command, rest);
  if (input !== 'help') {
    const { withNameResolved } = await import('./names.js');
    const { codes } = groups.find((group) => group.entries.includes(entry))!;
    return entry.command.run(await withNameResolved(entry.command, codes, input));
  }
  stdout.lines(helpOf(entry));
  return Exit.OK;
}

/** Runs a command line, prints any error, and returns the exit code. */
export async function run(args: readonly string[]): Promise<number> {
  try {
    return await dispatch(args);
  } catch (error) {
    const { exit, message } = failureOf(error);
    if (message !== '') printError(message);
    if (message.includes(NO_TOKEN_SENT)) printError('set TRUNKLINE_TOKEN to a token that has this permission');
    return exit;
  }
}
