const MIN_PREFIX = 3;

/**
 * Returns the known word that is closest to a misspelled one, for "did you mean" hints.
 * @internal
 */
export function closest(word: string, known: Iterable<string>): string | undefined {
  if (word.length > 64) return undefined;
  let best: string | undefined;
  // Allow one typo per four letters, up to three.
  let bound = Math.min(3, Math.max(1, Math.floor(word.length / 4)));
  for (const candidate of known) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance <= bound && candidate !== word) {
      best = candidate;
      bound = distance - 1;
    }
  }
  return best ?? uniqueCompletion(word, known);
}

/** Returns the only known word that starts with `word`, such as `timeoutMs` for `timeout`. */
function uniqueCompletion(word: string, known: Iterable<string>): string | undefined {
  const begun = [...known].filter((candidate) => candidate !== word && candidate.startsWith(word));
  return word.length >= MIN_PREFIX && begun.length === 1 ? begun[0] : undefined;
}

/** Returns the edit distance between two words, counting insertions, deletions, substitutions and adjacent swaps. */
function editDistance(a: string, b: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const same = a[i - 1] === b[j - 1];
      let cost = Math.min((last[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1, (last[j - 1] ?? 0) + (same ? 0 : 1));
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]) {
        cost = Math.min(cost, (beforeLast[j - 2] ?? 0) + 1);
      }
      row.push(cost);
    }
    beforeLast = last;
    last = row;
  }
  return last[b.length] ?? 0;
}
