import { type Fields, invalid } from '../input.js';
import type { ListPart } from '../query/list.js';
import { compareValues } from '../query/result-set.js';

/** A page that is asked for by the number of its first row ends here at the latest: each node sends all rows before it, too. */
const REACH = 10_000;

/** Asks nodes for their rows, each with fields of its own. One that does not answer has no part. */
export type AskParts = (fields: ReadonlyMap<string, Fields>) => Promise<ReadonlyMap<string, ListPart>>;

/** The rows of one node, and how many of them are used. */
interface NodeRows {
  readonly node: string;
  readonly part: ListPart;
  taken: number;
}

/**
 * One page of the rows of several nodes, as JSON without braces. Each node keeps what it has found, and `next` says where each
 * goes on (`TOTAL,NODE=NEXT,…`), so pages neither miss a row nor repeat one, whichever node is asked for them.
 * @throws TrunklineError PARAMS_INVALID
 */
export async function mergedPage(nodes: readonly string[], fields: Fields, ask: AskParts): Promise<string> {
  const { after, limit, sort = '' } = fields as { after: number | string; limit: number; sort?: string };
  const skipped = typeof after === 'number' ? after : 0;
  if (skipped >= REACH) invalid(`beyond ${REACH} rows of all nodes a list goes on by "next", or has to name a node`);
  const end = Math.min(REACH, skipped + limit);
  const [counted, ...places] = typeof after === 'string' ? after.split(',') : [];
  if (counted !== undefined && places.length === 0) invalid('this "after" is that of one node: name it');
  const starts =
    counted === undefined ? nodes.map((node) => [node, 0] as const) : places.map((place) => place.split('='));
  const parts = await ask(new Map(starts.map(([node, from]) => [node!, { ...fields, after: from, limit: end }])));
  const all = [...parts].map(([node, part]): NodeRows => ({ node, part, taken: 0 }));
  const items = merge(all, sort.startsWith('-') ? -1 : 1, end).slice(skipped);
  const total = counted === undefined ? all.reduce((sum, { part }) => sum + part.total, 0) : Number(counted);
  const rest = all.flatMap(({ node, part, taken }) => {
    const isDone = taken === part.items.length && !part.more;
    return isDone || part.id === undefined ? [] : [`${node}=${part.id}:${part.places[taken]}`];
  });
  const next = rest.length === 0 ? '' : `,"next":${JSON.stringify([total, ...rest].join())}`;
  return `"items":[${items.join(',')}],"total":${total},"reach":${REACH}${next}`;
}

/** The first rows of all, in order. It ends where a node has more than it sent: those may come before all others. */
function merge(all: readonly NodeRows[], direction: number, count: number): string[] {
  const items: string[] = [];
  while (items.length < count) {
    let first: NodeRows | undefined;
    for (const rows of all) {
      const { part, taken } = rows;
      if (taken === part.items.length) {
        if (part.more) return items;
      } else if (
        first === undefined ||
        compareValues(part.values[taken], first.part.values[first.taken]) * direction < 0
      ) {
        first = rows;
      }
    }
    if (first === undefined) break;
    items.push(first.part.items[first.taken++]!);
  }
  return items;
}
