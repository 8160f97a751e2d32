import { closest } from '@trunkline/proto/internal';

/** Returns the message suffix `; did you mean "x"?`, or an empty string if no known word is similar. */
export function hint(word: string, known: Iterable<string>): string {
  const guess = closest(word, known);
  return guess === undefined ? '' : `; did you mean "${guess}"?`;
}
