import { isObject } from '../../../options/json.js';
import { DEFAULT_MAX_PAGES, type HttpServiceDefinition } from '../../kinds/http.js';
import { Pointer, scalarText } from '../pointer.js';
import { SourceError } from '../source.js';

/** The forms of `next` that read the body of a page. */
type Paging = Exclude<HttpServiceDefinition['next'], string | undefined>;

/** How much of a list has been read, including the current page. */
interface Progress {
  readonly pages: number;
  readonly items: number;
  /** Whether the current page has no items. */
  readonly isEmpty: boolean;
}

export const pagingOf = ({ next, each }: HttpServiceDefinition) => next ?? (each === undefined ? 'none' : 'link');

/** Returns the value of `{$cursor}` on the first page. */
export const firstCursor = ({ next }: HttpServiceDefinition): number | undefined =>
  typeof next === 'object' ? (next.offset ?? next.page) : undefined;

/** Whether a list's configuration says nothing about pages, so that it may be meant for the first page alone. */
export const isPagingImplied = ({ next, each, maxPages }: HttpServiceDefinition): boolean =>
  next === undefined && each !== undefined && maxPages === DEFAULT_MAX_PAGES;

/** Returns the number of the last page if a Link header states it, and otherwise 0. */
export const lastPageOf = (field: string | null): number =>
  Number(/[?&]page=(\d+)/.exec(linkOf(field, 'last') ?? '')?.[1] ?? 0);

/** Returns the target of the link with a relation (RFC 8288). */
export function linkOf(field: string | null, relation: 'next' | 'last'): string | undefined {
  for (const [, target, parameters] of (field ?? '').matchAll(/<([^>]*)>((?:"(?:[^"\\]|\\.)*"|[^<"])*)/g)) {
    const [, quoted, plain] = /;\s*rel\s*=\s*(?:"([^"]*)"|([^\s;,]+))/i.exec(parameters!) ?? [];
    // Sentry announces a next page even at the end, and marks it as empty.
    if (/;\s*results\s*=\s*"?false/i.test(parameters!)) continue;
    if ((quoted ?? plain ?? '').toLowerCase().split(/\s+/).includes(relation)) return target;
  }
  return undefined;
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

/** Returns a warning if a list does not end at its stated total, which some APIs only estimate. */
export function shortfallOf(next: HttpServiceDefinition['next'], body: unknown, items: number): string | undefined {
  const pointer = typeof next === 'object' ? next.total : undefined;
  const total = pointer === undefined ? 0 : Number(scalarText(new Pointer(pointer).first(body)));
  if (total > 0 && items > total)
    return `the list has ${items} items, but ${pointer} is ${total}; "next.total" must count items, not pages`;
  return items < total ? `the list has ended after ${items} of ${total} items` : undefined;
}

const isBlank = (value: unknown): boolean =>
  isObject(value) || Array.isArray(value) ? Object.keys(value).length === 0 : value === false || !scalarText(value);

/**
 * Returns the URL or the cursor of the next page, or undefined at the end of the list.
 * @throws SourceError if the page announces more items but does not lead to them.
 */
export function nextPosition(paging: Paging, body: unknown, { pages, items, isEmpty }: Progress): unknown {
  const { url, cursor, offset, page, more, total } = paging;
  // With `*`, the last value counts, because many APIs continue after the ID of the last item.
  const valueAt = (pointer: string) => new Pointer(pointer).all(body)?.at(-1)?.value;
  if (more !== undefined && !valueAt(more)) return undefined;
  if (total !== undefined && items >= Number(scalarText(valueAt(total)))) return undefined;
  const pointer = url ?? cursor;
  // A short page does not end the list, because servers lower the page size and filter pages as they see fit.
  if (pointer === undefined) return isEmpty ? undefined : offset === undefined ? page! + pages : offset + items;
  const position = valueAt(pointer);
  if (url === undefined ? !isBlank(position) : typeof position === 'string' && position !== '') return position;
  if (more === undefined && (url === undefined || isBlank(position))) return undefined;
  throw new SourceError(`the list continues, but there is no ${url === undefined ? 'cursor' : 'URL'} at ${pointer}`);
}
