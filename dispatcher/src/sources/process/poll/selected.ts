// What the selection of one service makes of a complete response.
import type { Item, Misfit } from '../selector.js';

export interface Values {
  readonly values: Map<string, string>;
  /** The items that are left out. */
  readonly misfits: readonly Misfit[];
  readonly isPaged: boolean;
}

/**
 * - `whole`: the values replace those of the stream.
 * - `ambiguous`: so do these, but the stream is stale.
 * - `none`: the stream keeps its last good result, and is stale.
 */
export type Selected =
  | (Values & { readonly fit: 'whole' })
  | (Values & { readonly fit: 'ambiguous'; readonly mismatch: string })
  | { readonly fit: 'none'; readonly mismatch: string };

export type Fit = Selected['fit'];

const DUPLICATE_KEY = 'several items have the same key; list more pointers in "key"';

/** @param pages The items of each page. */
export function selectedOf(pages: readonly (readonly (Item | Misfit)[])[]): Selected {
  const values = new Map<string, string>();
  const misfits: Misfit[] = [];
  let hasDuplicate = false;
  for (const items of pages) {
    // An item can appear on two pages when the list shifts between their requests.
    const keys = new Set<string>();
    for (const item of items) {
      if ('problem' in item) misfits.push(item);
      else if (item.body === undefined) values.delete(item.key);
      else {
        hasDuplicate ||= keys.has(item.key) && values.get(item.key) !== item.body;
        keys.add(item.key);
        values.set(item.key, item.body);
      }
    }
  }
  if (misfits.length > 0 && values.size === 0) return { fit: 'none', mismatch: misfits[0]!.problem };
  const found = { values, misfits, isPaged: pages.length > 1 };
  return hasDuplicate ? { ...found, fit: 'ambiguous', mismatch: DUPLICATE_KEY } : { ...found, fit: 'whole' };
}

/** Joins items without keys into one answer, which must have all of them. */
export function arrayOf(items: readonly (Item | Misfit)[]): Selected {
  const bodies: string[] = [];
  for (const item of items) {
    if ('problem' in item) return { fit: 'none', mismatch: item.problem };
    if (item.body !== undefined) bodies.push(item.body);
  }
  return { fit: 'whole', values: new Map([['', `[${bodies}]`]]), misfits: [], isPaged: false };
}
