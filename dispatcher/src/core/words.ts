/* Formatting of counts and lists in messages. */

let wholeFormat: Intl.NumberFormat | undefined;

/** Formats a number with thousands separators, such as `1,234,567`. */
export function exactText(value: number): string {
  // Creating the first format loads locale data, which would add a twentieth to the startup time.
  wholeFormat ??= new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
  return wholeFormat.format(value);
}

/** Formats a count with a singular or plural noun, such as `1 stream` or `1,203 streams`. */
export function counted(count: number, what: string, many = `${what}s`): string {
  return `${exactText(count)} ${count === 1 ? what : many}`;
}

/** Joins names, as in "a, b, c and 2 more". */
export function listText(names: readonly string[]): string {
  const shown = names.length > 4 ? [...names.slice(0, 3), `${names.length - 3} more`] : names;
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

const units: readonly (readonly [size: number, name: string])[] = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1000, 's'],
];

/**
 * Formats a duration in whole numbers of the largest unit that fits, such as `14 min`, so that the text rarely changes.
 */
export function durationText(ms: number): string {
  for (const [size, name] of units) if (ms >= size) return `${Math.floor(ms / size)} ${name}`;
  return '0 s';
}
