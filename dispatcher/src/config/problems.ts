import { TrunklineError } from '@trunkline/proto';
import type { Path } from '../options/json.js';

/** A validation error or warning in a configuration file. */
export interface ConfigurationProblem {
  /** JSON path of the problem, such as `$.services[6].probeAfter`. The path `$` refers to the whole file. */
  readonly path: string;
  readonly message: string;
  /**
   * Line of the problem, starting at 1. Columns also start at 1 and count UTF-16 code units. Both are absent if the
   * file could not be read.
   */
  readonly line?: number;
  readonly column?: number;
  /** The contract that has the problem. Absent for a problem in the configuration itself. */
  readonly file?: string;
  /** The name of a finding of `check --production`. */
  readonly finding?: string;
}

/**
 * Error that lists all problems of an invalid configuration. An invalid configuration is never applied, even in part.
 */
export class ConfigurationError extends TrunklineError {
  readonly problems: readonly ConfigurationProblem[];
  readonly file: string | undefined = undefined;

  constructor(problems: readonly ConfigurationProblem[], file?: string) {
    super('CONFIG_INVALID', summary(problems, file));
    this.problems = problems;
    this.file = file;
  }
}

const shownInMessage = 20;

function summary(problems: readonly ConfigurationProblem[], file: string | undefined): string {
  const count = problems.length === 1 ? '1 problem' : `${problems.length} problems`;
  const lines = problems.slice(0, shownInMessage).map((problem) => formatProblem(file ?? 'configuration', problem));
  if (problems.length > shownInMessage) lines.push(`… and ${problems.length - shownInMessage} more`);
  return `the configuration is invalid (${count})\n${lines.join('\n')}`;
}

/** Formats a problem as `FILE:LINE:COLUMN: PATH: message`. Line and column are omitted if unknown. */
export function formatProblem(file: string, problem: ConfigurationProblem): string {
  const place = problem.line === undefined ? '' : `:${problem.line}:${problem.column ?? 1}`;
  return `${problem.file ?? file}${place}: ${problem.path}: ${problem.message}`;
}

export type { Path };

const plainKey = /^[A-Za-z_$][\w$]*$/;

/** Formats `['services', 6, 'probeAfter']` as `$.services[6].probeAfter`. Keys that are not identifiers are quoted. */
export function formatPath(path: Path): string {
  let text = '$';
  for (const segment of path) {
    if (typeof segment === 'number') text += `[${segment}]`;
    else text += plainKey.test(segment) ? `.${segment}` : `[${JSON.stringify(segment)}]`;
  }
  return text;
}
