// The list of what the last release's manual shows but the current build has given up.
import assert from 'node:assert/strict';
import { read } from '../../docs/repository.js';

export const DIFFERENCES_FILE = 'test/accepted-differences.txt';
export const UPGRADE_PAGE = 'docs/upgrading-from-1.5.md';

/** The checks of `interfaces.test.ts` and `src/api`. Every runner in `runners.ts` is a further check, named after its file. */
export const INTERFACE_CHECKS = ['types', 'configuration', 'option', 'command', 'python', 'api'] as const;

export interface Difference {
  readonly check: string;
  readonly name: string;
  /** The first cell of the upgrade step's row. */
  readonly step: string;
}

/** @throws Error if a line is malformed. */
export function parseDifferences(text: string): Difference[] {
  return text.split(/\r?\n/).flatMap((line, index) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, check, name, step] = /^(\S+): (.+) \| (\S.*?)\s*$/.exec(line) ?? [];
    if (step === undefined) throw new Error(`${DIFFERENCES_FILE}:${index + 1}: expected "CHECK: CASE | UPGRADE STEP"`);
    return [{ check: check!, name: name!, step }];
  });
}

export const acceptedDifferences = (): Difference[] => parseDifferences(read(DIFFERENCES_FILE));

/** Returns the first cell of each row in the tables of steps, whose first column is "If you". */
export function upgradeSteps(page: string): string[] {
  return page
    .split('\n\n')
    .filter((block) => block.startsWith('| If you |'))
    .flatMap((table) => table.trimEnd().split('\n').slice(2))
    .map((row) => row.split('|')[1]!.trim());
}

export interface Outcome {
  /** The reason for each case that fails with the current build. */
  readonly failures: ReadonlyMap<string, string>;
  /** Whether some cases were skipped, so that a listed one may not have run. */
  readonly isPartial?: boolean;
}

/** Asserts that the failures of a check are exactly the accepted ones. */
export function assertAccepted(check: string, { failures, isPartial }: Outcome, all = acceptedDifferences()): void {
  const accepted = all.filter((each) => each.check === check).map(({ name }) => name);
  const broken = [...failures].filter(([name]) => !accepted.includes(name));
  const unneeded = isPartial ? [] : accepted.filter((name) => !failures.has(name));
  const problems = [
    ...broken.map(([name, reason]) => `${check}: ${name}\n${reason.replaceAll(/^/gm, '    ')}`),
    ...(broken.length > 0
      ? [`Restore the behavior, or write an upgrade step and list it in ${DIFFERENCES_FILE}.`]
      : []),
    ...unneeded.map((name) => `"${check}: ${name}" does not fail, so remove it from ${DIFFERENCES_FILE}.`),
  ];
  assert.ok(problems.length === 0, problems.join('\n'));
}
