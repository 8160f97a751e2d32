// Compares the results of the last release's tests with the accepted differences.

export interface Result {
  /** `FILE: TITLE`. */
  readonly name: string;
  readonly outcome: 'passed' | 'failed' | 'skipped';
}

export const DIFFERENCES_FILE = 'test/accepted-differences.txt';

/**
 * Returns the names of the tests and files that may fail.
 * @throws Error if a line gives no reason.
 */
export function parseDifferences(text: string): Set<string> {
  const names = new Set<string>();
  for (const [index, line] of text.split('\n').entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const name = /^(.+) \| (?:wrong|unsafe|not promised): \S/.exec(line)?.[1];
    if (name === undefined)
      throw new Error(`${DIFFERENCES_FILE}:${index + 1}: expected "TEST | wrong, unsafe or not promised: REASON"`);
    names.add(name.trim());
  }
  return names;
}

export function judge(results: readonly Result[], accepted: ReadonlySet<string>): { isOk: boolean; lines: string[] } {
  const named = (outcome: Result['outcome']) =>
    results.filter((result) => result.outcome === outcome).map(({ name }) => name);
  const [passed, failed] = [named('passed'), named('failed')];
  const broken = failed.filter((name) => !accepted.has(name));
  const unneeded = passed.filter((name) => accepted.has(name) && !failed.includes(name));
  const list = (heading: string, names: string[]) =>
    names.length === 0 ? [] : [heading, ...names.map((name) => `  ${name}`)];
  const counts = `${passed.length} passed, ${failed.length - broken.length} differ as accepted, ${named('skipped').length} skipped, ${broken.length} failed`;
  return {
    isOk: broken.length === 0 && passed.length + failed.length > 0,
    lines: [
      ...list(`These tests pass, although ${DIFFERENCES_FILE} lists them:`, unneeded),
      ...list(`These tests fail. Restore the released behavior, or see ${DIFFERENCES_FILE}:`, broken),
      `${results.length} tests: ${counts}`,
    ],
  };
}
