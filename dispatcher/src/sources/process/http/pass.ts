import type { HttpServiceDefinition } from '../../kinds/http.js';
import { type Document, parseDocument, parseInCharset, textOf } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { verdictOf } from '../failures.js';
import type { Hooks } from '../hooks.js';
import type { Response } from '../network/client.js';
import { ReusedConnectionClosed, type SourceRequest } from '../network/transport.js';
import { Pointer } from '../pointer.js';
import { documentOf, isProvisional, NO_CONTENT, type Page, type Pass } from '../poll/fetcher.js';
import type { Target } from '../poll/poll.js';
import { SourceError } from '../source.js';
import type { Fields } from '../templates.js';
import { type Address, addressOf, inUtf8, redirectOf, requestFor, resolve } from './address.js';
import type { HttpFetcher } from './http-fetcher.js';
import { isPagingImplied, lastPageOf, linkOf, nextPosition, pagingOf, shortfallOf, unreadPagesOf } from './paging.js';

/** Number of empty pages at `maxPages` from which a list counts as one whose next page is always announced. */
const ENDLESS_TAIL = 20;
/** Number of empty pages after which such a list ends from then on. */
const KNOWN_ENDLESS_TAIL = 3;
/** Every this many passes, the last page is requested without validators even if it does not look full. */
const UNCONDITIONAL_EVERY = 10;
const MAX_TYPE_TEXT = 60;
const WHITESPACE = Buffer.from(' \t\r\n');

const ADVICE_202 =
  'a response with status 202 is delivered as data, but not cached; if it means "not ready", add {"status": 202, "then": "retry"} to "errors", and if it is the answer, the same rule with "data"';
const ADVICE_206 =
  'a response with status 206 has only a part of the data; set "next", or add {"status": 206, "then": "retry"} to "errors"';

const ADVICE_ACCEPT =
  'a rule with "then": "accept" has turned a response with status 500 or above and without a readable body into an empty result; use "data" to keep the last result as stale, or "empty" if that is intended';

const ADVICE_EARLIER_DATE =
  'a response with status 304 has an earlier Last-Modified than the known version, which is kept; set "earlierDate" to "fetch" if files can be restored with their dates, or to "ignore" if replicas can lag';

export interface HttpPage extends Page {
  /** The request that the validators belong to, after redirects. */
  readonly address: Address;
  validators: Readonly<Record<string, string>>;
  next: Address | undefined;
  /** Number of items on the page, if the service follows pages. */
  readonly items: number;
  /** Number of consecutive responses with the status 304. */
  confirmations: number;
  /** Whether the page ends its list only because the server never stops announcing another. */
  isCutOff?: boolean;
  /** Whether the page is the first of a list that is too long to read, and stands for that list. */
  standsAlone?: boolean;
}

interface Decoded {
  readonly document?: Document | undefined | null;
  /** The message of the exception that the module has thrown. */
  readonly failure?: string;
}

/** The requests that fetch one complete response: its redirects and its pages. */
export class HttpPass implements Pass {
  readonly pages: HttpPage[] = [];
  readonly documents = new Map<Page, Document>();
  minInterval = 0;
  private readonly controller = new AbortController();
  /** The next request. Undefined once the pass is complete. */
  private address: Address | undefined = undefined;
  private redirects = 0;
  /** The request that the redirects began with. */
  private beforeRedirects: Address | undefined = undefined;
  private hasRepeated = false;
  /** Whether the next request repeats one whose connection had closed. */
  private isResending = false;
  /** Whether an error rule has accepted the latest response. */
  private isAccepted = false;
  /** Whether the list as a whole cannot be read, so that repeating a request is useless. */
  private isBroken = false;
  private bytes = 0;
  /** The addresses of the pages, and the texts of those with items. */
  private readonly visited = new Set<string>();
  /** Number of consecutive empty pages at the end of `pages`. */
  private emptyPages = 0;
  /** Whether the last pass has kept only the first page. */
  private readonly wasAlone: boolean;
  /** The validators of further pages do not apply if the credentials change during the pass. */
  private readonly scope: string;

  /** @param previous The pages of the last pass. */
  constructor(
    private readonly fetcher: HttpFetcher,
    private readonly target: Target<HttpServiceDefinition>,
    private readonly previous: readonly HttpPage[],
    private readonly fields: Fields,
  ) {
    this.address = addressOf(this.client.definition, target, fields);
    this.scope = fetcher.scope;
    this.wasAlone = previous[0]?.standsAlone === true;
  }

  private get client() {
    return this.fetcher.client;
  }

  get isComplete(): boolean {
    return this.address === undefined;
  }

  get canRepeat(): boolean {
    return this.pages.length > 0 && !this.isBroken;
  }

  abort(): void {
    this.controller.abort();
  }

  async step(): Promise<Verdict | undefined> {
    const verdict = await this.request().catch(verdictOf);
    if (verdict === undefined || !this.canRepeat) return verdict;
    const { action, problem } = verdict;
    const advice =
      action === 'doubt' && this.isCounted ? '; if the list ends there, set "next.total" or "next.more"' : '';
    // The first page has shown that the request is valid.
    const page = this.pages.length + 1;
    return {
      ...verdict,
      action: action === 'doubt' ? 'retry' : action,
      problem: `${problem} for page ${page}${advice}`,
    };
  }

  /** @throws SourceError */
  private async request(): Promise<Verdict | undefined> {
    const { client } = this;
    const { signal } = this.controller;
    const hooks = await client.beforeSending(this.fetcher.loadHooks());
    const address = this.address!;
    const old = this.previous[this.pages.length];
    const isKnown = old?.address.url === address.url && address.body === undefined && !this.mayHideNextPage(old);
    const given = requestFor(address, isKnown && this.scope === this.fetcher.scope ? old.validators : {});
    const request = await client.beforeSending(
      client.inTime('the request was not ready', () => client.prepare(given, hooks), signal),
    );
    const response = await this.exchange(request);
    if (response === undefined) return undefined;
    const { status, body } = response;
    const { service } = this.target;
    // Comparing first saves parsing an unchanged response, which many servers send without an ETag.
    const mayCompare = status < 300 && body.length > 0 && !hooks.has('decode') && !client.hasRules(service);
    const isSame = mayCompare && old !== undefined && textOf(body) === old.text;
    const decoded: Decoded = isSame ? {} : this.tryDecode(address, response, hooks);
    const { document, failure } = decoded;
    const isReadable = isSame || (document === null ? !this.lacksBody(response) : document !== undefined);
    const reading = failure !== undefined ? 'undecoded' : isReadable ? 'readable' : 'unreadable';
    const verdict = client.judge(request, response, document ?? undefined, reading, service);
    if (this.redirects === 0) this.beforeRedirects = address;
    if (verdict.hasNewToken && !this.hasRepeated) {
      this.hasRepeated = true;
      this.undoRedirects();
      return undefined;
    }
    // A refusal is final, whereas the exception of a module only makes its streams stale.
    if (verdict.action !== 'accept' && !(failure !== undefined && verdict.action === 'refuse')) return verdict;
    this.isAccepted = verdict.isByRule === true;
    if (response.defect !== undefined && needsBody(response, verdict)) throw response.defect;
    if (status === 304 && isKnown) this.confirm(old, response);
    else if (verdict.meaning === 'empty') this.receiveEmpty(address, response);
    else if (verdict.meaning === 'data') this.take(address, response, this.dataOf(address, response, hooks, decoded));
    else if (isSame) this.repeat(old!, address, response, undefined);
    else this.interpret(address, response, decoded);
    return undefined;
  }

  /**
   * Returns undefined if the request is to be sent once more, as the next step.
   * @throws SourceError
   */
  private async exchange(request: SourceRequest): Promise<Response | undefined> {
    const { client, isResending } = this;
    const { service } = this.target;
    this.isResending = false;
    client.statistics.requests++;
    try {
      const response = await client.exchange(request, this.controller.signal, service);
      const { status, header, body } = response;
      client.context.trace?.(
        'response',
        `${status} ${header('content-type') ?? ''}\n${textOf(body) ?? `${body.length} bytes`}`,
      );
      return response;
    } catch (error) {
      const isRepeatable = request.method === 'GET' && !service.once && !isResending;
      if (!(error instanceof ReusedConnectionClosed && isRepeatable)) throw error;
      this.isResending = true;
      return undefined;
    }
  }

  /** Handles a response whose meaning no rule states. */
  private interpret(address: Address, response: Response, { document, failure }: Decoded): void {
    const { client } = this;
    const { status, body } = response;
    if (failure !== undefined) throw new SourceError(client.suspectSession(failure));
    const redirect = redirectOf(response, address, this.redirects++, client);
    if (redirect !== undefined) this.address = redirect;
    else if (status >= 300 && status < 400) throw new SourceError(`the source answered ${status}`);
    else if (document) this.take(address, response, document);
    else if (document === undefined) throw new SourceError(this.notJson(response));
    else if (this.isNoContent(response)) {
      if (status >= 500) client.statistics.advise(ADVICE_ACCEPT, this.target.service.code);
      this.receive(address, response, undefined);
    } else if (body.length === 0)
      throw new SourceError(`the source answered ${status} without a body${this.emptyAdvice}`);
    else throw new SourceError('the hook "decode" skipped the response');
  }

  /**
   * Returns the body of a response that a rule declares to be data. That of an error has only been tried as JSON so far.
   * @throws SourceError
   */
  private dataOf(address: Address, response: Response, hooks: Hooks, decoded: Decoded): Document {
    const { status, body } = response;
    if (body.length === 0) throw new SourceError(`the source answered ${status} without a body`);
    const { document, failure } = status < 300 ? decoded : this.tryDecode(address, response, hooks, true);
    if (document) return document;
    const problem = failure ?? (document === null ? 'its body has no data' : 'its body is not JSON');
    throw new SourceError(`the source answered ${status}, but ${problem}`);
  }

  private take(address: Address, response: Response, document: Document): void {
    const old = this.previous[this.pages.length];
    if (document.text === old?.text) this.repeat(old, address, response, document);
    else this.receive(address, response, document);
  }

  /** An announced page that is missing would cut the list short, whereas a counted one may lie beyond its end. */
  private receiveEmpty(address: Address, response: Response): void {
    const { total, more } = typeof this.paging === 'object' ? this.paging : {};
    const isAnnounced = !this.isCounted || total !== undefined || more !== undefined;
    if (this.pages.length > 0 && isAnnounced) throw new SourceError(`the source answered ${response.status}`);
    this.receive(
      address,
      { ...response, header: (name) => (name === 'link' ? null : response.header(name)) },
      undefined,
    );
  }

  private notJson({ body, header }: Response): string {
    const problem = `the response is not ${textOf(body) === undefined ? 'JSON in UTF-8' : 'JSON'}`;
    if (this.client.definition.oauth === undefined) return problem;
    const type = JSON.stringify((header('content-type') ?? '').slice(0, MAX_TYPE_TEXT));
    return `${this.client.suspectSession(problem)}, or else a "module" to decode the content type ${type}`;
  }

  /** The destination may be the login page, which rejects a new token too. A call that was posted may have had its effect. */
  private undoRedirects(): void {
    if (this.target.service.once && this.beforeRedirects!.body !== undefined) return;
    this.address = this.beforeRedirects;
    this.redirects = 0;
  }

  /** Whether a response without a document states that there is nothing, rather than that nothing is known. */
  private isNoContent(response: Response): boolean {
    const { status, body } = response;
    const { once, each, missing, body: part } = this.target.service;
    // Only an error rule accepts an error status, and so declares what it means.
    if (status === 204 || status >= 400 || this.isDeclaredEmpty(response)) return true;
    if (this.lacksBody(response)) return false;
    return (once === true && (each ?? part) === undefined) || (body.length === 0 && missing === 'empty');
  }

  /** Status 200 promises content, so only `emptyBody` excuses its absence. */
  private lacksBody(response: Response): boolean {
    return response.status === 200 && response.body.length === 0 && !this.isDeclaredEmpty(response);
  }

  private isDeclaredEmpty({ body }: Response): boolean {
    return this.target.service.emptyBody === 'empty' && body.every((byte) => WHITESPACE.includes(byte));
  }

  private get emptyAdvice(): string {
    return this.target.service.each === undefined ? '' : '; set "emptyBody" to "empty" if that means an empty list';
  }

  /**
   * Whether the list may have grown by a page although its last page is unchanged. The server then answers 304, which
   * need not have a Link header. Page sizes are nearly always multiples of five.
   */
  private mayHideNextPage({ next, items, confirmations }: HttpPage): boolean {
    if (next !== undefined || items === 0 || this.paging !== 'link') return false;
    if (this.pages.length > 0) return items >= this.pages[0]!.items;
    return items % 5 === 0 || confirmations >= UNCONDITIONAL_EVERY;
  }

  /** Defers the exception of a module, because the rules on status and headers come first. */
  private tryDecode(address: Address, response: Response, hooks: Hooks, isData = response.status < 300): Decoded {
    try {
      return { document: this.decode(address, response, hooks, isData) };
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      return { failure: error.message };
    }
  }

  /** Returns null for a response that is empty or skipped, and undefined for one that cannot be read. */
  private decode({ url }: Address, response: Response, hooks: Hooks, isData: boolean): Document | undefined | null {
    const { header, body } = response;
    if (body.length === 0 || this.isDeclaredEmpty(response)) return null;
    if (!isData) return parseDocument(body) ?? null;
    const contentType = header('content-type') ?? '';
    const document = hooks.decode(body, { contentType, isBinary: true, url, header });
    return document === undefined && !hooks.has('decode') ? parseInCharset(body, contentType) : document;
  }

  private confirm(page: HttpPage, response: Response): void {
    this.client.statistics.notModified++;
    // A restored file and a lagging replica both answer "not modified since" with an earlier date.
    if (Date.parse(response.header('last-modified') ?? '') < Date.parse(page.validators['if-modified-since'] ?? '')) {
      const { earlierDate } = this.client.definition;
      if (earlierDate === undefined) this.client.statistics.advise(ADVICE_EARLIER_DATE, this.target.service.code);
      if (earlierDate === 'fetch') {
        // The next step repeats the request unconditionally.
        page.validators = {};
        return;
      }
    }
    page.confirmations++;
    // A service without paging may have the page from the poll of a list, with a link that it must not follow.
    if (this.paging === 'none' || (this.paging === 'link' && response.header('link') !== null))
      page.next = this.nextOf(page.address, response, page.items);
    this.add(page, response);
  }

  private repeat(old: HttpPage, address: Address, response: Response, document: Document | undefined | null): void {
    const read = () => document ?? documentOf(old);
    const next = this.nextOf(address, response, old.items, typeof this.paging === 'object' ? read() : undefined);
    this.add(
      {
        ...old,
        status: response.status,
        isAccepted: this.isAccepted,
        address,
        next,
        validators: validatorsOf(response),
        confirmations: 0,
      },
      response,
    );
  }

  private receive(address: Address, response: Response, document: Document | undefined): void {
    const { each } = this.target.service;
    const items = (this.paging !== 'none' && document && new Pointer(each).all(document.value)?.length) || 0;
    const page = {
      address,
      validators: validatorsOf(response),
      text: document?.text ?? '',
      next: this.nextOf(address, response, items, document),
      items,
      confirmations: 0,
      status: response.status,
      isAccepted: this.isAccepted,
    };
    if (page.next === undefined) this.reportUnreadPages(document?.value, items);
    this.documents.set(page, document ?? NO_CONTENT);
    this.add(page, response);
  }

  /** The streams stay live, because a service may want only the first page. */
  private reportUnreadPages(body: unknown, items: number): void {
    const { next } = this.target.service;
    const read = this.pages.reduce((sum, page) => sum + page.items, items);
    const problem = shortfallOf(next, body, read) ?? (items > 0 ? unreadPagesOf(next, body) : undefined);
    if (problem !== undefined) this.warn(problem);
  }

  private warn(problem: string): void {
    this.client.statistics.failed(problem);
    this.client.context.trace?.('selected', problem);
  }

  /** Both statuses can be the wanted answer, as 206 is for a request of the first ten rows. */
  private adviseOn(page: HttpPage, header: Response['header']): void {
    const { statistics } = this.client;
    const { code, next } = this.target.service;
    if (isProvisional(page)) statistics.advise(ADVICE_202, code);
    if (page.status !== 206 || page.isAccepted || (next ?? page.next) !== undefined || this.pages.length > 0) return;
    const [, last, length] = /(?:^|[ =])0-(\d+)\/(\d+)$/.exec(header('content-range') ?? '') ?? [];
    if (Number(last) + 1 !== Number(length)) statistics.advise(ADVICE_206, code);
  }

  private add(page: HttpPage, { header }: Response): void {
    this.adviseOn(page, header);
    const interval = header('x-poll-interval') ?? '';
    if (/^\d{1,6}$/.test(interval)) this.minInterval = Number(interval) * 1000;
    this.redirects = 0;
    this.hasRepeated = false;
    this.bytes += page.text.length;
    this.emptyPages = page.items === 0 && this.target.service.each !== undefined ? this.emptyPages + 1 : 0;
    this.pages.push(page);
    page.isCutOff = page.next !== undefined && this.isEndless();
    this.address = page.isCutOff ? undefined : page.next;
    page.standsAlone = false;
    if (this.address !== undefined && this.isTooLongToFollow(header('link'))) this.keepFirstPage();
    const problem = this.address && this.obstacleAfter(page, this.address);
    if (problem === undefined) return;
    this.isBroken = true;
    throw new SourceError(problem);
  }

  /** A list that has been read across pages never falls back, because most of its rows would get tombstones. */
  private isTooLongToFollow(link: string | null): boolean {
    const { service } = this.target;
    if (!isPagingImplied(service) || this.previous.length > 1) return false;
    const count = Math.max(this.pages.length + 1, lastPageOf(link));
    return this.wasAlone || count > service.maxPages! || this.bytes > this.client.definition.maxBody;
  }

  private keepFirstPage(): void {
    if (!this.wasAlone)
      this.warn('the list is too long to follow, so only its first page is read; set "next" to "none" or "link"');
    this.pages.length = 1;
    this.pages[0]!.standsAlone = true;
    this.address = undefined;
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
    const idOf = ({ url, body }: Address) => `${url} ${body}`;
    // Some cursors stay the same while the server advances, so only a return to an earlier address is a loop.
    if ((items > 0 && visited.has(text)) || (idOf(next) !== idOf(address) && visited.has(idOf(next))))
      return 'the source ignores the request for the next page; check "next" and {$cursor}';
    visited.add(text).add(idOf(address));
    if (this.pages.length >= maxPages!) {
      const advice =
        emptyPages < ENDLESS_TAIL ? 'raise "maxPages"' : `the last ${emptyPages} were empty, so check "next"`;
      return `the list has more than ${maxPages} pages; ${advice}`;
    }
    return this.bytes > maxBody ? `the pages exceed ${maxBody} bytes; raise "maxBody"` : undefined;
  }

  /** Whether the pages are numbered here, as opposed to announced by the server. */
  private get isCounted(): boolean {
    const { paging } = this;
    return typeof paging === 'object' && (paging.page ?? paging.offset) !== undefined;
  }

  private get paging() {
    return pagingOf(this.target.service);
  }

  /** @param items Number of items on the page. */
  private nextOf(address: Address, { header }: Response, items: number, document?: Document): Address | undefined {
    const { paging, pages } = this;
    if (paging === 'none') return undefined;
    const read = pages.reduce((sum, page) => sum + page.items, items);
    const position =
      paging === 'link'
        ? inUtf8(linkOf(header('link'), 'next')) || undefined
        : nextPosition(paging, document?.value, { pages: pages.length + 1, items: read, isEmpty: items === 0 });
    if (position === undefined) return undefined;
    const next =
      paging === 'link' || paging.url !== undefined
        ? { url: resolve(position as string, address.url, 'linked its next page to'), body: address.body }
        : this.addressAt(position);
    // Some APIs end a list with an empty page that repeats its cursor.
    return items === 0 && next.url === address.url && next.body === address.body ? undefined : next;
  }

  private addressAt($cursor: unknown): Address {
    try {
      return addressOf(this.client.definition, this.target, { ...this.fields, $cursor });
    } catch {
      throw new SourceError('the cursor of the next page cannot be used in the path');
    }
  }
}

/** The rule "accept" takes only JSON for data, so the rest of an HTML page cannot change its result. */
function needsBody({ status, header }: Response, { meaning }: Verdict): boolean {
  if (meaning !== undefined) return true;
  return status >= 400 && !/^text\/html\b/i.test(header('content-type') ?? '');
}

function validatorsOf({ status, header }: Response): Record<string, string> {
  // The validators of an error belong to its page, and not to the resource.
  if (status === 202 || status >= 400) return {};
  const etag = header('etag');
  const modified = header('last-modified');
  // A change within the same second would keep the date, so a date is trusted only once that second has passed.
  const isSettled = Date.parse(header('date') ?? '') - Date.parse(modified ?? '') >= 1000;
  // nginx and other servers of files derive their ETag from that date.
  const isDated = etag?.includes((Date.parse(modified ?? '') / 1000).toString(16)) && modified !== null;
  if (etag !== null) return isDated && !isSettled ? {} : { 'if-none-match': etag };
  return isSettled ? { 'if-modified-since': modified! } : {};
}
