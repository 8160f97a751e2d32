import type * as Zeromq from 'zeromq';
import { TrunklineError } from '../../errors.js';

const PACKAGE = 'zeromq';
let library: typeof Zeromq | undefined;

/**
 * Loads the native ZeroMQ addon on first use, which only CURVE needs. The indirect `require` hides the addon from bundlers,
 * which cannot include it.
 * @throws TrunklineError OPTION_INVALID if the package is not installed.
 */
export function zeromq(): typeof Zeromq {
  if (library !== undefined) return library;
  const { createRequire } = process.getBuiltinModule('node:module');
  let cause: unknown;
  // In a bundle, `import.meta.url` is missing or names a file on the build machine.
  for (const base of [import.meta.url, process.argv[1], `${process.cwd()}/`]) {
    try {
      library = createRequire(base ?? '')(PACKAGE) as typeof Zeromq;
      return library;
    } catch (error) {
      cause ??= error;
    }
  }
  const message = `CURVE encryption needs the package "${PACKAGE}", which could not be loaded; install it beside your program`;
  throw new TrunklineError('OPTION_INVALID', message, { cause });
}
