import type { Option } from '../command.js';
import type { CommandGroup, HelpEntry } from '../help.js';

/**
 * Completion candidates for one argument: fixed words, files, directories, or service codes from a running dispatcher.
 */
export type Values = readonly string[] | 'files' | 'directories' | 'live' | 'queue';

/** Returns the completion candidates for an option's value, or undefined if the value is free-form. */
export function valuesOf({ value, choices }: Option): Values | undefined {
  return choices ?? (value === 'FILE' ? 'files' : undefined);
}

/** Returns the completion candidates for a command's first operand. */
export function operandsOf({ command: { operands = '' } }: HelpEntry, { codes }: CommandGroup): Values | undefined {
  const [first = ''] = operands.replaceAll(/[[\]…]/g, '').split(' ');
  if (first.includes('|')) return first.split('|');
  const kinds: Readonly<Record<string, Values>> = {
    FILE: 'files',
    MODULE: 'files',
    DIRECTORY: 'directories',
    CODE: codes,
  };
  return kinds[first];
}

/**
 * Returns a shell pipeline that prints the running dispatcher's service codes of one kind (`live` or `queue`). The
 * pipeline prints nothing if no dispatcher is running. Both arguments are inserted as shell expressions.
 */
export function codesCommand(trunkline: string, kind: string): string {
  const program = '$NF == kind && $1 ~ /^[0-9]+$/ { print $1 }';
  return `${trunkline} services --timeout 1s 2>/dev/null | awk -v kind=${kind} '${program}'`;
}
