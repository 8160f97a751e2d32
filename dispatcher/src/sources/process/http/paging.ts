import Link from 'http-link-header';
import { isObject } from '../../../options/json.js';
import type { HttpServiceDefinition } from '../../kinds/http.js';
import { inUtf8 } from '../document.js';
import type { ResponseHead } from '../network/transport.js';
import { Pointer, scalarText } from '../pointer.js';
import { SourceError } from '../source.js';

/** The forms of `next` that read the body of a page. */
export type Paging = Exclude<HttpServiceDefinition['next'], string | undefined>;

/** How much of a list has been read, including the current page. */
interface Progress {
  readonly pages: number;
  readonly items: number;
  readonly isEmpty: boolean;
  /** Whether the current page may lack `more`. */
  readonly isBare: boolean;
}

export const pagingOf = ({ next, each }: HttpServiceDefinition) => next ?? (each === undefined ? 'none' : 'link');

/** Returns the value of `{$cursor}` on the first page. */
export const firstCursor = ({ next }: HttpServiceDefinition): number | undefined =>
  typeof next === 'object' ? (next.offset ?? next.page) : undefined;

/** A URI, a quoted string, or a parameter without a value, which `http-link-header` would join with the next link. */
const BARE_PARAMETER = /<[^>]*>|"(?:\\.|[^"\\])*"|(;\s*[^\s;,="<]+)(?=\s*(?:[;,]|$))/g;

/** Returns the target of `rel="next"` in a Link header (RFC 8288), or null if the header is malformed. */
export function nextLinkOf(field: string | null): string | undefined | null {
  if (field === null) return undefined;
  try {
    const links = Link.parse(inUtf8(field).replace(BARE_PARAMETER, (part, bare) => (bare ? `${bare}=""` : part)));
    // Sentry announces a next page even at the end, and marks it as empty.
    return links.rel('next').find(({ results }) => results !== 'false')?.uri || undefined;
  } catch {
    return null;
  }
}

/**
 * Whether the status or the Content-Range of a list's last page states that items are missing.
 * @param before Number of pages before it.
 */
export function isPartOfRange({ status, header }: ResponseHead, before: number): boolean {
  const [, first, last, length] = (/(\d+)-(\d+)\/(\d+)$/.exec(header('content-range') ?? '') ?? []).map(Number);
  if (length === undefined) return status === 206 && before === 0;
  return last! + 1 < length || (status === 206 && before === 0 && first !== 0);
}

/** The usual names of the flag, cursor or URL by which a body announces a further page. */
const NEXT_PAGE =
  /^((has_?)?more(_?(results|items|records))?|has_?next(_?page)?|is_?truncated|(@odata\.)?next_?(page_?|records)?(link|url|token|cursor)?)$/i;

/** Returns the name of a member outside the items that announces a further page. */
function signOfNextPage(body: unknown, depth = 4): string | undefined {
  if (!isObject(body) || depth === 0) return undefined;
  for (const [name, value] of Object.entries(body)) {
    if ((value === true || (typeof value === 'string' && value !== '')) && NEXT_PAGE.test(name)) return name;
    const sign = signOfNextPage(value, depth - 1);
    if (sign !== undefined) return sign;
  }
  return undefined;
}

/** The usual names of a flag that says the opposite of `more`. */
const LAST_PAGE = /\/(is_?)?(last(_?page)?|done|complete|finished)$/i;

/** Returns a warning if the last page of a list seems to announce another that `next` does not follow. */
export function unreadPagesOf(next: HttpServiceDefinition['next'], body: unknown): string | undefined {
  if (next === 'none') return undefined;
  const { more, total } = typeof next === 'object' ? next : ({} as Partial<Paging>);
  const flag = more === undefined ? undefined : new Pointer(more).first(body);
  if (flag === false && LAST_PAGE.test(more!))
    return `the list seems to continue, because ${more} is false; remove "next.more"`;
  // Many APIs send a cursor on the last page too, which a flag or a total overrules.
  if (flag !== undefined || (total !== undefined && new Pointer(total).first(body) !== undefined)) return undefined;
  const sign = signOfNextPage(body);
  const advice = next === undefined ? 'set "next" to follow its pages, or to "none"' : 'check "next"';
  return sign && `the list seems to continue, because it has "${sign}"; ${advice}`;
}

const WRONG_TOTAL = 'remove "next.total" unless it is the exact number of items';

/** With `*`, the last value counts, because many APIs continue after the ID of the last item. */
const valueAt = (pointer: string, body: unknown): unknown => new Pointer(pointer).all(body)?.at(-1)?.value;

const isBlank = (value: unknown): boolean =>
  isObject(value) || Array.isArray(value) ? Object.keys(value).length === 0 : value === false || !scalarText(value);

/**
 * Returns the URL or the cursor of the next page, or undefined at the end of the list.
 * @throws SourceError if the page announces more items but does not lead to them, or lacks the declared flag.
 */
export function nextPosition(paging: Paging, body: unknown, progress: Progress): unknown {
  const { items } = progress;
  const total = paging.total === undefined ? Number.NaN : Number(scalarText(valueAt(paging.total, body)));
  if (total > 0 && items > total)
    throw new SourceError(`the list has ${items} items, but ${paging.total} is ${total}; ${WRONG_TOTAL}`);
  const position = items >= total ? undefined : positionOf(paging, body, progress);
  if (position === undefined && items < total)
    throw new SourceError(`the list has ended after ${items} of ${total} items; ${WRONG_TOTAL}`);
  return position;
}

function positionOf(paging: Paging, body: unknown, { pages, items, isEmpty, isBare }: Progress): unknown {
  const { url, cursor, offset, page, more } = paging;
  const flag = more === undefined || valueAt(more, body);
  if (flag === undefined && !isBare)
    throw new SourceError(
      `the response has no flag at ${more}; correct "next.more", or remove it if the last page omits it`,
    );
  if (!flag) return undefined;
  const pointer = url ?? cursor;
  // A short page does not end the list, because servers lower the page size and filter pages as they see fit.
  if (pointer === undefined) return isEmpty ? undefined : offset === undefined ? page! + pages : offset + items;
  const position = valueAt(pointer, body);
  if (url === undefined ? !isBlank(position) : typeof position === 'string' && position !== '') return position;
  if (more === undefined && (url === undefined || isBlank(position))) return undefined;
  throw new SourceError(`the list continues, but there is no ${url === undefined ? 'cursor' : 'URL'} at ${pointer}`);
}
