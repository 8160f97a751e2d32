import type { Table } from '@trunkline/subscriber/core';

export const stateOf = (table: Table) =>
  `${table.status} ${[...table].sort().map(([key, value]) => key + value)}`.trim();

/** Records every state in which a table says `live`, and every other status once. */
export function watch(table: Table): string[] {
  const seen: string[] = [];
  const note = () => {
    const line = table.status === 'loading' ? 'loading' : stateOf(table);
    if (seen.at(-1) !== line) seen.push(line);
  };
  table.on('status', note);
  table.on('change', note);
  note();
  return seen;
}
