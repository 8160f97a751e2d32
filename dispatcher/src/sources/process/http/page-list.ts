import type { HttpServiceDefinition, HttpSourceDefinition } from '../../kinds/http.js';
import type { Document } from '../document.js';
import type { Client, Response } from '../network/client.js';
import { Pointer } from '../pointer.js';
import { documentOf, NO_CONTENT, type Page } from '../poll/fetcher.js';
import type { Target } from '../poll/poll.js';
import type { Header } from '../rate-limit.js';
import { SourceError } from '../source.js';
import type { Fields } from '../templates.js';
import { type Address, addressOf, resolve } from './address.js';
import { isPartOfRange, nextLinkOf, nextPosition, type Paging, pagingOf, unreadPagesOf } from './paging.js';

/** Number of empty pages at `maxPages` from which a list counts as one whose next page is always announced. */
const ENDLESS_TAIL = 20;
/** Number of empty pages after which such a list ends from then on. */
const KNOWN_ENDLESS_TAIL = 3;

export interface HttpPage extends Page {
  /** The request that the ETag belongs to, after redirects. */
  readonly address: Address;
  readonly next: Address | undefined;
  /** Number of items on the page, unless the service wants only the first page. */
  readonly items: number;
  /** Whether the page ends its list only because the server never stops announcing another. */
  isCutOff?: boolean;
}

interface Reply {
  readonly address: Address;
  readonly response: Pick<Response, 'status' | 'header'>;
  /** Whether an error rule has declared what the response means. */
  readonly isAccepted: boolean;
}

/** Collects the pages of one pass, and finds the next one. The methods that add a page can throw a SourceError. */
export class PageList {
  readonly pages: HttpPage[] = [];
  readonly documents = new Map<Page, Document>();
  /** Whether the list as a whole cannot be read, so that repeating a request is useless. */
  isBroken = false;
  private readonly paging;
  private bytes = 0;
  /** The addresses of the pages, and the texts of those with items. */
  private readonly visited = new Set<string>();
  /** Number of consecutive empty pages at the end of `pages`. */
  private emptyPages = 0;

  /** @param previous The pages of the last pass. */
  constructor(
    private readonly client: Client<HttpSourceDefinition>,
    private readonly target: Target<HttpServiceDefinition>,
    private readonly previous: readonly HttpPage[],
    private readonly fields: Fields,
  ) {
    this.paging = pagingOf(target.service);
  }

  /** The page that the last pass has had in the place of the next one. */
  get old(): HttpPage | undefined {
    return this.previous[this.pages.length];
  }

  /** Whether the pages are numbered here, as opposed to announced by the server. */
  get isCounted(): boolean {
    const { paging } = this;
    return typeof paging === 'object' && (paging.page ?? paging.offset) !== undefined;
  }

  /** Returns the ETag with which the next page may be requested. */
  etagFor({ url, body }: Address): string | undefined {
    const { old } = this;
    return old?.address.url === url && body === undefined && !this.mayHideNextPage(old) ? old.etag : undefined;
  }

  /** Adds the page of the last pass, for which the server has answered 304. */
  confirm({ header }: Response): void {
    const old = this.old!;
    this.client.statistics.notModified++;
    const hasLinks = typeof this.paging !== 'object' && header('link') !== null;
    const { next, partial } = hasLinks ? this.followLink(old.address, header, old.items) : old;
    const kept = old.partial === 'range' && next === undefined ? 'range' : partial;
    this.pages.push({ ...old, next, partial: kept });
  }

  /** Adds a page that has the same text as in the last pass. */
  repeat(reply: Reply): void {
    const old = this.old!;
    this.push(reply, old.text, old.items, typeof this.paging === 'object' ? documentOf(old).value : undefined);
  }

  /** @param document Undefined if the response has no content. */
  add(reply: Reply, document: Document | undefined): void {
    const { next, each } = this.target.service;
    const { text = '', value } = document ?? {};
    const list = each === undefined ? Array.isArray(value) && value : document && new Pointer(each).all(value);
    const items = list && next !== 'none' ? list.length : 0;
    const isChanged = text !== this.old?.text;
    const page = this.push(reply, text, items, value);
    this.documents.set(page, document ?? NO_CONTENT);
    // Only names suggest a further page, so the streams stay live.
    const warning = isChanged && items > 0 && page.next === undefined ? unreadPagesOf(next, value) : undefined;
    if (warning !== undefined) this.warn(warning);
  }

  /** An announced page that is missing would cut the list short, whereas a counted one may lie beyond its end. */
  addEmpty(reply: Reply): void {
    const { status, header } = reply.response;
    const { total, more } = typeof this.paging === 'object' ? this.paging : {};
    const isAnnounced = !this.isCounted || total !== undefined || more !== undefined;
    if (this.pages.length > 0 && isAnnounced) throw new SourceError(`the source answered ${status}`);
    const response = { status, header: (name: string) => (/^(link|content-range)$/.test(name) ? null : header(name)) };
    this.add({ ...reply, response }, undefined);
  }

  /**
   * Returns the address after the page that has just been added, or undefined at the end of the list.
   * @throws SourceError if the list cannot be read to its end.
   */
  advance(): Address | undefined {
    const page = this.pages.at(-1)!;
    this.bytes += page.text.length;
    this.emptyPages = page.items === 0 && this.target.service.each !== undefined ? this.emptyPages + 1 : 0;
    page.isCutOff = page.next !== undefined && this.isEndless();
    if (page.next === undefined || page.isCutOff) return undefined;
    const problem = this.obstacleAfter(page, page.next);
    if (problem === undefined) return page.next;
    this.isBroken = true;
    throw new SourceError(problem);
  }

  private push({ address, response, isAccepted }: Reply, text: string, items: number, body: unknown): HttpPage {
    const { status, header } = response;
    const page = { address, text, items, status, isAccepted, etag: etagOf(response) };
    if (typeof this.paging === 'object')
      this.pages.push({ ...page, next: this.followBody(this.paging, address, body, items) });
    else {
      const { next, partial } = this.followLink(address, header, items);
      const isPart =
        next === undefined && !(isAccepted && status === 206) && isPartOfRange(response, this.pages.length);
      this.pages.push({ ...page, next, partial: partial ?? (isPart ? 'range' : undefined) });
    }
    return this.pages.at(-1)!;
  }

  private followLink(address: Address, header: Header, items: number): Pick<HttpPage, 'next' | 'partial'> {
    const link = nextLinkOf(header('link'));
    if (link === undefined) return { next: undefined };
    if (link === null) return { next: undefined, partial: 'malformed' };
    if (this.paging === 'none') return { next: undefined, partial: 'link' };
    return { next: unlessRepeated(linked(link, address), address, items) };
  }

  private followBody(paging: Paging, address: Address, body: unknown, items: number): Address | undefined {
    const { pages, target } = this;
    const isEmpty = items === 0;
    const read = pages.reduce((sum, page) => sum + page.items, items);
    // Without content, or without the list that the service declares to be optional, no flag can be expected.
    const isBare = body === undefined || (isEmpty && target.service.missing === 'empty');
    const position = nextPosition(paging, body, { pages: pages.length + 1, items: read, isEmpty, isBare });
    if (position === undefined) return undefined;
    const next = paging.url === undefined ? this.addressAt(position) : linked(position as string, address);
    return unlessRepeated(next, address, items);
  }

  private addressAt($cursor: unknown): Address {
    try {
      return addressOf(this.client.definition, this.target, { ...this.fields, $cursor });
    } catch {
      throw new SourceError('the cursor of the next page cannot be used in the path');
    }
  }

  /** Whether only the lack of a Link header ends a list at this page. A 304 need not have one, so it cannot confirm that. */
  private mayHideNextPage({ next, items }: HttpPage): boolean {
    return next === undefined && (this.paging === 'link' || (this.paging === 'none' && items > 0));
  }

  /** Whether the Link header announces another page after every empty one, as it does in APIs that list events. */
  private isEndless(): boolean {
    const { emptyPages, pages, previous } = this;
    if (this.paging !== 'link') return false;
    if (previous.at(-1)?.isCutOff) return emptyPages >= KNOWN_ENDLESS_TAIL;
    if (pages.length < this.target.service.maxPages! || emptyPages < ENDLESS_TAIL) return false;
    this.warn(`the Link header leads to ${emptyPages} empty pages in a row, so the list is taken to end there`);
    return true;
  }

  /** Returns the reason why the list cannot be read to its end. */
  private obstacleAfter({ address, text, items }: HttpPage, next: Address): string | undefined {
    const { visited, emptyPages } = this;
    const { maxPages } = this.target.service;
    const { maxBody } = this.client.definition;
    // Some cursors stay the same while the server advances, so only a return to an earlier address is a loop.
    if ((items > 0 && visited.has(text)) || (idOf(next) !== idOf(address) && visited.has(idOf(next))))
      return 'the source ignores the request for the next page; check "next" and {$cursor}';
    visited.add(text).add(idOf(address));
    if (this.pages.length >= maxPages!) {
      const advice =
        emptyPages < ENDLESS_TAIL
          ? 'raise "maxPages", or set "next" to "none" for only the first'
          : `the last ${emptyPages} were empty, so check "next"`;
      return `the list has more than ${maxPages} pages; ${advice}`;
    }
    return this.bytes > maxBody ? `the pages exceed ${maxBody} bytes; raise "maxBody"` : undefined;
  }

  private warn(problem: string): void {
    this.client.statistics.failed(problem);
    this.client.context.trace?.('selected', problem);
  }
}

const idOf = ({ url, body }: Address): string => `${url} ${body}`;

const linked = (reference: string, { url, body }: Address): Address => ({
  url: resolve(reference, url, 'linked its next page to'),
  body,
});

/** Some APIs end a list with an empty page that repeats its cursor. */
const unlessRepeated = (next: Address, address: Address, items: number): Address | undefined =>
  items === 0 && idOf(next) === idOf(address) ? undefined : next;

function etagOf({ status, header }: Reply['response']): string | undefined {
  // The ETag of an error belongs to its page, and not to the resource.
  if (status === 202 || status >= 400) return undefined;
  // Servers of files derive the ETag from the date, which a further change within the same second would keep.
  const isFresh = Date.parse(header('date') ?? '') - Date.parse(header('last-modified') ?? '') < 1000;
  return isFresh ? undefined : (header('etag') ?? undefined);
}
