import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';

export const usage = `Usage: npm test -- [options] [WORD…]

Runs the test files whose path contains one of the words, or else the basic tests of every area.

  --changed        Run the short tests that cover the uncommitted changes
  --extended       Run the short tests that are not among the basic ones
  --all            Run the basic and the extended tests
  --unit           Run only the in-memory tests
  --long           Run the long tests (*.long.ts) instead of the regular ones
  --title PATTERN  Run only the tests whose title matches a regular expression
  --install        Install the missing Debian, conda-forge and npm packages first (requires root)
  --require-all    Fail instead of skipping a test whose requirements are missing
  --concurrency N  Number of test processes (default: number of CPUs plus one)
  --coverage       Measure coverage (takes 25% longer and writes 2 GB to coverage/)`;

export interface RunOptions {
  readonly suite: 'regular' | 'unit' | 'long';
  /** Restricts the regular suite. */
  readonly part?: 'basic' | 'extended';
  readonly changed: boolean;
  readonly words: readonly string[];
  readonly title: string | undefined;
  readonly concurrency: number;
  readonly install: boolean;
  readonly requireAll: boolean;
  readonly coverage: boolean;
  readonly help: boolean;
}

/** @throws Error with a message for the user if an option is unknown or invalid. */
export function parseOptions(args: string[]): RunOptions {
  const flag = { type: 'boolean' } as const;
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      changed: flag,
      extended: flag,
      all: flag,
      unit: flag,
      long: flag,
      install: flag,
      'require-all': flag,
      coverage: flag,
      help: flag,
      concurrency: { type: 'string' },
      title: { type: 'string' },
    },
  });
  const suites = (['changed', 'unit', 'long', 'extended', 'all'] as const).filter((name) => values[name]);
  if (suites.length > 1) throw new Error(`--${suites[0]} and --${suites[1]} cannot be combined`);
  if (values.changed && positionals.length > 0) throw new Error('--changed and words cannot be combined');
  const isBasic = suites.length + positionals.length === 0 && values.title === undefined;
  // The extra process uses the time in which tests wait for leases, timers and the disk.
  const concurrency = Number(values.concurrency ?? availableParallelism() + 1);
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new Error(`--concurrency must be a positive integer, got "${values.concurrency}"`);
  }
  return {
    suite: values.unit ? 'unit' : values.long ? 'long' : 'regular',
    ...((isBasic || values.extended) && { part: isBasic ? 'basic' : 'extended' }),
    changed: values.changed === true,
    words: positionals,
    title: values.title,
    concurrency,
    install: values.install === true,
    requireAll: values['require-all'] === true,
    coverage: values.coverage === true,
    help: values.help === true,
  };
}
