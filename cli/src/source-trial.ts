import {
  ConfigurationError,
  formatChecks,
  type ServiceInput,
  type SourcesDefinition,
  SourcesFile,
  TrialRecords,
} from '@trunkline/dispatcher/internal';
import { trySource } from '@trunkline/dispatcher/internal/sources';
import { printableLines, TrunklineError } from '@trunkline/proto/internal';
import type { Input } from './command.js';
import { Exit, Failure } from './exit.js';
import { didYouMean } from './suggestions.js';

/** Maximum length of the text of one step, in characters. */
const MAX_SHOWN = 2000;
const LABEL_WIDTH = 11;

async function readSources(path: string) {
  let read: { definition: SourcesDefinition; services: readonly ServiceInput[] } | undefined;
  const file = new SourcesFile(path, {
    onChange(definition, _level, services) {
      read = { definition, services };
    },
    onInvalid() {},
  });
  try {
    await file.read();
    return read!;
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    process.stderr.write(`${formatChecks([{ file: path, problems: error.problems }]).join('\n')}\n`);
    throw new Failure(Exit.USAGE, '');
  } finally {
    file.close();
  }
}

function print(step: string, text: string): void {
  const shown = text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN)}… (${text.length} characters)` : text.trimEnd();
  const lines = printableLines(shown).replaceAll('\n', `\n${' '.repeat(LABEL_WIDTH)}`);
  process.stdout.write(`${step.padEnd(LABEL_WIDTH)}${lines}\n`);
}

/** Implements `trunkline sources --try`. */
export async function runTrial(input: Input, path: string): Promise<number> {
  const wanted = input.text('try')!;
  const options = {
    params: input.params(),
    count: input.integer('count', 1) ?? 3,
    timeoutMs: input.duration('wait') ?? 30_000,
  };
  const { definition, services } = await readSources(path);
  const served = services.filter(({ source }) => source !== undefined);
  const entry = served.find(({ code }) => String(code) === wanted) ?? served.find(({ name }) => name === wanted);
  if (entry === undefined) {
    const names = served.map(({ code, name }) => name ?? String(code));
    throw new Failure(Exit.USAGE, `no service ${wanted} with a source in ${path}${didYouMean(wanted, names)}`);
  }
  const service = definition.services.find(({ code }) => code === entry.code)!;
  const lender = new TrialRecords(path, service.code, entry.name);
  const stopping = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => stopping.abort());
  try {
    const trial = { ...options, definition, service, paramsSchema: entry.params, signal: stopping.signal, print };
    const problem = await trySource({ ...trial, lender });
    if (problem === undefined) return Exit.OK;
    throw new Failure(Exit.FAILED, problem);
  } catch (error) {
    throw error instanceof TrunklineError ? new Failure(Exit.USAGE, `--params: ${error.message}`) : error;
  } finally {
    await lender.close();
  }
}
