import { type Fields, invalid } from '../input.js';
import type { ListPart } from '../query/list.js';
import { compareValues } from '../query/result-set.js';

/** Maximum row offset in a cluster-wide list. To serve an offset, every node must send all the rows before it. */
const MAX_OFFSET = 10_000;

/** Fetches rows from several nodes, with separate request fields per node. Nodes that do not respond are omitted. */
export type AskParts = (fields: ReadonlyMap<string, Fields>) => Promise<ReadonlyMap<string, ListPart>>;

/** The rows received from one node, and how many of them have been merged. */
interface NodeRows {
  readonly node: string;
  readonly part: ListPart;
  taken: number;
}

/**
 * Merges the rows of several nodes into one page, returned as JSON without the enclosing braces. Each node caches its
 * result set, and the `next` cursor (`TOTAL,NODE=NEXT,…`) holds the position in each set. Paging therefore neither
 * skips nor repeats rows, whichever node serves the next page.
 * @throws TrunklineError PARAMS_INVALID
 */
export async function mergedPage(nodes: readonly string[], fields: Fields, ask: AskParts): Promise<string> {
  const { after, limit, sort = '' } = fields as { after: number | string; limit: number; sort?: string };
  const skipped = typeof after === 'number' ? after : 0;
  if (skipped >= MAX_OFFSET)
    invalid(`a numeric "after" must be below ${MAX_OFFSET} in a cluster: use the "next" cursor, or specify a node`);
  const end = Math.min(MAX_OFFSET, skipped + limit);
  const [counted, ...places] = typeof after === 'string' ? after.split(',') : [];
  if (counted !== undefined && places.length === 0)
    invalid('this "after" cursor belongs to a single node: specify that node');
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
  return `"items":[${items.join(',')}],"total":${total},"reach":${MAX_OFFSET}${next}`;
}

/**
 * Merges the sorted rows of several nodes. Stops early at the end of a node's partial result, because that node's next
 * row might belong next.
 */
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
