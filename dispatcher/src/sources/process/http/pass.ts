import type { HttpServiceDefinition } from '../../kinds/http.js';
import type { SourceRequest } from '../../module.js';
import { type Document, parseDocument, textOf } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { type Effect, effectAfter, verdictOf } from '../failures.js';
import type { Hooks } from '../hooks.js';
import type { Response } from '../network/client.js';
import { ReusedConnectionClosed } from '../network/transport.js';
import type { Pass } from '../poll/fetcher.js';
import type { Target } from '../poll/poll.js';
import { SourceError } from '../source.js';
import type { Fields } from '../templates.js';
import { type Address, addressOf, redirectOf, requestFor } from './address.js';
import type { HttpFetcher } from './http-fetcher.js';
import { type HttpPage, PageList } from './page-list.js';

const MAX_TYPE_TEXT = 60;
const WHITESPACE = Buffer.from(' \t\r\n');

const NOT_READY = 'the source answered 202; if that is the result, add {"status": 202, "then": "data"} to "errors"';

interface Decoded {
  /** Null for a response that is empty or skipped, and undefined for one that cannot be read. */
  readonly document?: Document | undefined | null;
  /** The message of the exception that the module has thrown. */
  readonly failure?: string;
}

/** The requests that fetch one complete response: its redirects and its pages. `step` catches the SourceErrors. */
export class HttpPass implements Pass {
  readonly pages;
  readonly documents;
  minInterval = 0;
  effect: Effect = 'none';
  private readonly controller = new AbortController();
  private readonly client;
  private readonly list: PageList;
  /** The next request. Undefined once the pass is complete. */
  private address: Address | undefined = undefined;
  private redirects = 0;
  /** The request that the redirects began with. */
  private beforeRedirects: { address: Address; request: SourceRequest } | undefined = undefined;
  private hasRepeated = false;
  /** Whether the next request repeats one whose connection had closed. */
  private isResending = false;

  /** @param previous The pages of the last pass. */
  constructor(
    private readonly fetcher: HttpFetcher,
    private readonly target: Target<HttpServiceDefinition>,
    previous: readonly HttpPage[],
    fields: Fields,
  ) {
    this.client = fetcher.client;
    this.list = new PageList(this.client, target, previous, fields);
    this.pages = this.list.pages;
    this.documents = this.list.documents;
    this.address = addressOf(this.client.definition, target, fields);
  }

  get isComplete(): boolean {
    return this.address === undefined;
  }

  get canRepeat(): boolean {
    return this.pages.length > 0 && !this.list.isBroken;
  }

  abort(): void {
    this.controller.abort();
  }

  async step(): Promise<Verdict | undefined> {
    const verdict = await this.request().catch(verdictOf);
    if (verdict === undefined || !this.canRepeat) return verdict;
    const { action, problem } = verdict;
    const advice =
      action === 'doubt' && this.list.isCounted ? '; if the list ends there, set "next.total" or "next.more"' : '';
    // The first page has shown that the request is valid.
    return {
      ...verdict,
      action: action === 'doubt' ? 'retry' : action,
      problem: `${problem} for page ${this.pages.length + 1}${advice}`,
    };
  }

  private async request(): Promise<Verdict | undefined> {
    const { client, list } = this;
    const { service } = this.target;
    const hooks = await client.beforeSending(this.fetcher.loadHooks());
    const address = this.address!;
    const etag = list.etagFor(address);
    const given = requestFor(address, etag === undefined ? {} : { 'if-none-match': etag });
    const request = await client.preparePaid(given, hooks, this.controller.signal);
    this.effect = effectAfter(this.effect, request);
    const response = await this.exchange(request);
    if (response === undefined) return undefined;
    const { status, body } = response;
    // Comparing first saves parsing an unchanged response, which many servers send without an ETag.
    const mayCompare = status === 200 && body.length > 0 && !hooks.has('decode') && !client.hasRules(service);
    const isSame = mayCompare && list.old !== undefined && textOf(body) === list.old.text;
    const decoded: Decoded = isSame ? {} : this.decode(address, response, hooks);
    const { document, failure } = decoded;
    const isReadable = isSame || (document === null ? !this.lacksBody(response) : document !== undefined);
    const reading = failure !== undefined ? 'undecoded' : isReadable ? 'readable' : 'unreadable';
    if (this.redirects === 0) this.beforeRedirects = { address, request };
    const verdict = client.judge(this.beforeRedirects!.request, response, document ?? undefined, reading, service);
    if (verdict.hasNewToken && !this.hasRepeated) {
      this.hasRepeated = true;
      this.undoRedirects();
      return undefined;
    }
    // A refusal is final, whereas the exception of a module only makes its streams stale.
    if (verdict.action !== 'accept' && !(failure !== undefined && verdict.action === 'refuse')) return verdict;
    const { meaning } = verdict;
    if (response.defect !== undefined && meaning !== undefined) throw response.defect;
    const reply = { address, response, isAccepted: meaning !== undefined };
    if (status === 304 && etag !== undefined) list.confirm(response);
    else if (isSame) list.repeat(reply);
    else if (meaning === 'empty') list.addEmpty(reply);
    else if (meaning === 'data') list.add(reply, this.declaredData(address, response, hooks, decoded));
    else if (this.followRedirect(address, response)) return undefined;
    else list.add(reply, this.contentOf(response, decoded));
    this.finishPage(response);
    return undefined;
  }

  /** Returns undefined if the request is to be sent once more, as the next step. */
  private async exchange(request: SourceRequest): Promise<Response | undefined> {
    const { client, isResending } = this;
    const { service } = this.target;
    this.isResending = false;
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

  private finishPage({ header }: Response): void {
    const interval = header('x-poll-interval') ?? '';
    if (/^\d{1,6}$/.test(interval)) this.minInterval = Number(interval) * 1000;
    if (this.effect === 'possible') this.effect = 'done';
    this.redirects = 0;
    this.hasRepeated = false;
    this.address = this.list.advance();
  }

  /** Returns false if the response is no redirect. */
  private followRedirect(address: Address, response: Response): boolean {
    const redirect = redirectOf(response, address, this.redirects, this.client);
    if (redirect === undefined) return false;
    if (this.effect === 'possible' && response.status < 307) this.effect = 'done';
    this.address = redirect;
    this.redirects++;
    return true;
  }

  /** The destination may be the login page, which rejects a new token too. A call that was posted may have had its effect. */
  private undoRedirects(): void {
    if (this.target.service.once && this.effect !== 'none') return;
    this.address = this.beforeRedirects!.address;
    this.redirects = 0;
  }

  /** Returns the body of a response whose meaning no rule states, or undefined if it states that there is nothing. */
  private contentOf(response: Response, { document, failure }: Decoded): Document | undefined {
    const { status, body } = response;
    const { once, each } = this.target.service;
    if (failure !== undefined) throw new SourceError(this.client.suspectSession(failure));
    if (status >= 300) throw new SourceError(`the source answered ${status}`);
    // For a call, "accepted" is an answer.
    if (status === 202 && !(once && this.pages.length === 0)) throw new SourceError(NOT_READY);
    if (document === undefined) throw new SourceError(this.notJson(response));
    if (document !== null || this.isNoContent(response)) return document ?? undefined;
    if (body.length > 0) throw new SourceError('the hook "decode" skipped the response');
    const advice = each === undefined ? '' : '; set "emptyBody" to "empty" if that means an empty list';
    throw new SourceError(`the source answered ${status} without a body${advice}`);
  }

  /** Returns the body of a response that a rule declares to be data. That of an error has only been tried as JSON so far. */
  private declaredData(address: Address, response: Response, hooks: Hooks, decoded: Decoded): Document {
    const { status, body } = response;
    if (body.length === 0) throw new SourceError(`the source answered ${status} without a body`);
    const { document, failure } = status < 300 ? decoded : this.decode(address, response, hooks, true);
    if (document) return document;
    const problem = failure ?? (document === null ? 'its body has no data' : 'its body is not JSON');
    throw new SourceError(`the source answered ${status}, but ${problem}`);
  }

  private notJson({ body, header }: Response): string {
    const isText = textOf(body) !== undefined;
    const problem = this.client.suspectSession(`the response is not ${isText ? 'JSON' : 'JSON in UTF-8'}`);
    const type = (header('content-type') ?? '').slice(0, MAX_TYPE_TEXT);
    if (isText && (type === '' || /json/i.test(type))) return problem;
    return `${problem}; set "module" to decode the content type ${JSON.stringify(type)}`;
  }

  /** Whether a response without a document states that there is nothing, rather than that nothing is known. */
  private isNoContent(response: Response): boolean {
    const { once, each, missing, body: part } = this.target.service;
    if (response.status === 204 || this.isDeclaredEmpty(response)) return true;
    if (this.lacksBody(response)) return false;
    return (once === true && (each ?? part) === undefined) || (response.body.length === 0 && missing === 'empty');
  }

  /** Status 200 promises content, so only `emptyBody` excuses its absence. */
  private lacksBody(response: Response): boolean {
    return response.status === 200 && response.body.length === 0 && !this.isDeclaredEmpty(response);
  }

  private isDeclaredEmpty({ body }: Response): boolean {
    return this.target.service.emptyBody === 'empty' && body.every((byte) => WHITESPACE.includes(byte));
  }

  /** Defers the exception of a module, because the rules on status and headers come first. */
  private decode({ url }: Address, response: Response, hooks: Hooks, isData = response.status < 300): Decoded {
    const { header, body } = response;
    if (body.length === 0 || this.isDeclaredEmpty(response)) return { document: null };
    if (!isData) return { document: parseDocument(body) ?? null };
    try {
      return {
        document: hooks.decode(body, { contentType: header('content-type') ?? '', isBinary: true, url, header }),
      };
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      return { failure: error.message };
    }
  }
}
