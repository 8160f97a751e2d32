/* Reads pages of a queue's messages in either direction. `peek` itself only reads forwards. */
import { act } from './dispatcher.js';

/** Number of messages per page. */
const PAGE = 20;
/** Largest range of sequence numbers that one step of a backward search covers. */
const MAX_SPAN = 20_000;

export interface Peeked {
  readonly sequence: number;
  readonly ageMs: number;
  readonly tag?: string;
  readonly key?: string;
  readonly attrs?: Readonly<Record<string, unknown>>;
  readonly body?: unknown;
  readonly text?: string;
  readonly hex?: string;
  readonly size?: number;
  readonly unreadable?: string;
}

/** A page starts at a sequence number, or ends at one. */
export type Place = { readonly from: number } | { readonly to: number };

export interface Page {
  readonly items: readonly Peeked[];
  readonly hasOlder: boolean;
  readonly hasNewer: boolean;
}

export interface Search {
  readonly code: number;
  readonly instance: number;
  readonly find: string;
  /** The oldest and newest sequence numbers of the queue. */
  readonly first: number;
  readonly last: number;
  readonly signal: AbortSignal;
}

/** Yields the matching messages with a sequence number above `start`, up to `until`. */
async function* read({ code, instance, find, signal }: Search, start: number, until: number, limit: number) {
  for (let after = start; after < until;) {
    signal.throwIfAborted();
    const { items, next } = await act<{ items: Peeked[]; next?: number }>({
      do: 'peek',
      code,
      instance,
      after,
      until,
      limit,
      find,
    });
    if (next === undefined && find !== '') throw new Error('The node that stores this queue is too old to search it.');
    yield* items.filter(({ sequence }) => sequence <= until);
    after = next ?? items.at(-1)?.sequence ?? until;
  }
}

/** Reads one message more than a page has, to know whether another page follows. */
export async function readPage(search: Search, place: Place): Promise<Page> {
  const { first, last } = search;
  let items: Peeked[] = [];
  if ('from' in place) {
    for await (const item of read(search, place.from - 1, Number.MAX_SAFE_INTEGER, PAGE + 1)) {
      if (items.push(item) > PAGE) break;
    }
    return { items: items.slice(0, PAGE), hasOlder: place.from > first, hasNewer: items.length > PAGE };
  }
  let until = Math.min(place.to, last);
  for (let span = PAGE + 1; until >= first && items.length <= PAGE; span = Math.min(MAX_SPAN, span * 4)) {
    const after = Math.max(first - 1, until - span);
    const found: Peeked[] = [];
    for await (const item of read(search, after, until, 1000)) if (found.push(item) > PAGE + 1) found.shift();
    items = [...found, ...items];
    until = after;
  }
  return { items: items.slice(-PAGE), hasOlder: items.length > PAGE, hasNewer: place.to < last };
}
