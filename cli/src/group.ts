import type { Input } from './command.js';
import { Exit, Failure } from './exit.js';

/**
 * Returns the value of `--group`.
 * @throws Failure USAGE if the value is empty, which usually means an unset shell variable.
 */
export function groupNameOf(input: Input): string | undefined {
  const group = input.text('group');
  if (group !== '') return group;
  throw new Failure(
    Exit.USAGE,
    '--group is empty: check for an unset shell variable, or omit the option to use no group',
  );
}
