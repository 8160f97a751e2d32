import { useRef } from 'preact/hooks';
import type { Row } from './grid.js';

interface Shown<R> {
  /** The query that produced the rows. */
  asked: string;
  rows: readonly R[];
}

/**
 * Reuses the objects of unchanged table rows, so that they are not re-rendered. Can also freeze the row order (`held`),
 * so that rows do not move under the mouse pointer. The frozen rows that `items` lacks are `departed`.
 */
export function useSteadyRows<R extends Row>(
  items: readonly R[],
  rowKey: (row: R) => string,
  held: boolean,
  asked: string,
): { readonly items: readonly R[]; readonly departed: ReadonlySet<R> } {
  const last = useRef<Shown<R>>({ asked: '', rows: [] });
  const { rows } = last.current;
  const before = new Map(rows.map((row) => [rowKey(row), row]));
  const steady = (row: R) => {
    const same = before.get(rowKey(row));
    return same !== undefined && isEqual(same, row) ? same : row;
  };
  let next: readonly R[];
  let departed: readonly R[] = [];
  if (held && last.current.asked === asked && rows.length > 0) {
    const found = new Map(items.map((row) => [rowKey(row), row]));
    next = rows.map((row) => steady(found.get(rowKey(row)) ?? row));
    departed = next.filter((row) => !found.has(rowKey(row)));
  } else next = items.map(steady);
  last.current = { asked, rows: next };
  return { items: next, departed: new Set(departed) };
}

/** Compares two rows. Nested values are compared as JSON, which is cheap because they are small. */
function isEqual(a: Row, b: Row): boolean {
  if (a === b) return true;
  for (const name in b) {
    const [one, other] = [a[name], b[name]];
    if (one === other) continue;
    if (typeof one !== 'object' || typeof other !== 'object') return false;
    if (JSON.stringify(one) !== JSON.stringify(other)) return false;
  }
  return true;
}
