import { isDeepStrictEqual } from 'node:util';
import { canRenew } from '../../changed-values.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import { type ErrorRule, errorRulesOf } from '../../kinds/errors.js';
import type { OAuthDefinition } from '../../kinds/oauth.js';
import type { SourceModuleContext, SourceRequest } from '../../module.js';
import type { Budget } from '../budget.js';
import { BudgetQueue } from '../budget-queue.js';
import { type Document, parseDocument, textOf } from '../document.js';
import { ErrorRules, type Verdict } from '../error-rules.js';
import { effectAfter, isUnrepeatable, type Repeatable } from '../failures.js';
import { Hooks } from '../hooks.js';
import { type Permit, UNLIMITED } from '../permit.js';
import {
  type SourceContext,
  SourceError,
  type SourceParts,
  type SourceStatistics,
  Timeout,
  withTimeout,
} from '../source.js';
import { StoredState } from '../stored-state.js';
import { Agents } from './agent.js';
import { CookieJar } from './cookies.js';
import { addToken } from './login.js';
import { OAuth, type Requester, SESSION_ENDED } from './oauth.js';
import { type AccessToken, RefreshTokens } from './refresh-token.js';
import {
  networkError,
  nodeTransport,
  type OpenResponse,
  type ResponseHead,
  readBody,
  type Transport,
} from './transport.js';

/** @limit Body of an error that no rule takes for data | {bytes} | The response is judged without its body. */
const MAX_ERROR_BODY = 64 * 1024;
/** Shortest pause after a success that is logged, in ms. */
const LOGGED_PAUSE = 60_000;
/** Interval at which the age of a refresh token is checked, in ms. A takeover can make its renewal due at any time. */
const CHECK_TOKEN_EVERY = 1000;

const LOGIN_PAGE = 'if an expired session leads to a login page, add an error rule with "then": "renew"';

/** Whether a body has the expected format, has another one, or has made the module's `decode` throw. */
export type Reading = 'readable' | 'unreadable' | 'undecoded';

const isRedirect = (status: number): boolean => status >= 300 && status < 400 && status !== 304;

export interface Response extends ResponseHead {
  readonly body: Uint8Array;
  /** Why the body of an error response has been dropped. */
  readonly defect?: SourceError;
}

/** The part of a service that affects how its responses are judged. */
interface OwnRules extends Repeatable {
  readonly errors?: readonly ErrorRule[] | undefined;
}

interface ClientParts extends SourceParts {
  readonly budget: Budget;
  readonly permit?: Permit;
  readonly saved?: StoredState;
  /** The client of the source that a reload replaces. */
  readonly previous?: Client | undefined;
}

/** What a connection adds to the context of its module. */
export type ConnectionContext = Partial<Pick<SourceModuleContext, 'send' | 'refuse' | 'gap' | 'pause'>> & {
  /** Ends the connection, and counts the failure, if the module fails outside a hook. Otherwise its next hook throws. */
  readonly fail?: (problem: string) => void;
};

/** Sends the requests of one source, with its credentials, TLS settings, proxy and module. Failures are SourceErrors. */
export class Client<Definition extends EndpointDefinition = EndpointDefinition> {
  readonly context: SourceContext;
  readonly statistics: SourceStatistics;
  readonly budget: Budget;
  errors: ErrorRules;
  /** The rules of the services that have their own. */
  private combined = new WeakMap<OwnRules, ErrorRules>();
  agents: Agents;
  readonly queue: BudgetQueue;
  readonly saved: StoredState;
  readonly permit: Permit;
  /** Called when the wait after a refused login is over. */
  onLoginDue = () => {};
  private readonly transport: Transport;
  oauth: OAuth | undefined = undefined;
  private requester: Requester | undefined = undefined;
  /** The token of each prepared request, by its headers. A module may have moved the token or changed its scheme. */
  private readonly tokens = new WeakMap<object, AccessToken>();
  private readonly tokenCheck: Timeout;
  private readonly state = {};
  private readonly closing = new AbortController();

  constructor(
    public definition: Definition,
    { context, statistics, budget, permit = UNLIMITED, saved = new StoredState(), previous }: ClientParts,
  ) {
    this.context = context;
    this.statistics = statistics;
    this.budget = budget;
    this.errors = this.createRules();
    this.agents = new Agents(definition);
    this.transport = context.io?.transport ?? nodeTransport((url) => this.agents.optionsFor(url));
    this.queue = new BudgetQueue(budget, { context, statistics });
    this.saved = saved;
    this.permit = permit;
    // A client certificate can be the credential of the login.
    if (previous?.definition.tls?.cert === definition.tls?.cert) this.oauth = previous?.oauth;
    this.tokenCheck = new Timeout(context.timers, () => {
      if (permit.isValid) this.oauth!.keepAlive(this.requester!);
      this.tokenCheck.start(CHECK_TOKEN_EVERY);
    });
    this.applyCredentials();
  }

  /** Takes over new limits. Returns false if the definition differs in anything else. */
  renew(definition: Definition): boolean {
    const { definition: old, agents, context } = this;
    if (!canRenew(old, definition)) return false;
    this.definition = definition;
    if (!isDeepStrictEqual(old.errors, definition.errors)) this.errors = this.createRules();
    this.combined = new WeakMap();
    if (!isDeepStrictEqual([old.tls, old.proxy], [definition.tls, definition.proxy])) {
      this.agents = new Agents(definition);
      // The polls in progress can finish, and event streams then reconnect.
      new Timeout(context.timers, () => agents.close()).start(old.timeout);
    }
    this.applyCredentials();
    return true;
  }

  private createRules(own: readonly ErrorRule[] = []): ErrorRules {
    const rules = [...own, ...errorRulesOf(this.definition.errors)];
    return new ErrorRules(rules, this.context.redact, () => this.definition.retryAfter === 'always');
  }

  private rulesOf(service: OwnRules | undefined): ErrorRules {
    if (service?.errors === undefined) return this.errors;
    return this.combined.getOrInsertComputed(service, () => this.createRules(service.errors));
  }

  hasRules({ errors }: OwnRules): boolean {
    return (errors ?? this.definition.errors) !== undefined;
  }

  private applyCredentials(): void {
    const { oauth } = this.definition;
    if (!isDeepStrictEqual(oauth, this.oauth?.definition))
      this.oauth = oauth && new OAuth(oauth, this.context, this.statistics);
    if (this.oauth !== undefined) this.oauth.onLoginDue = () => this.onLoginDue();
    this.replaceRequester(oauth && this.requesterFor(oauth));
  }

  private requesterFor({ url, form }: OAuthDefinition): Requester {
    const { context, saved } = this;
    const holder = { saved };
    const configured = form.refresh_token;
    const refreshToken = configured === undefined ? undefined : RefreshTokens.of(context).hold(holder, url, configured);
    return { holder, source: this.definition, refreshToken };
  }

  private replaceRequester(next: Requester | undefined): void {
    this.requester?.refreshToken?.release(this.requester.holder);
    this.requester = next;
    if (next?.refreshToken === undefined) this.tokenCheck.stop();
    else this.tokenCheck.start(CHECK_TOKEN_EVERY);
  }

  /** A token request in progress continues, and saves its refresh token. */
  close(): void {
    this.replaceRequester(undefined);
    this.closing.abort(new SourceError('the source was closed'));
    this.queue.close();
    this.agents.close();
  }

  /** Creates an instance of the module. */
  async hooks({ fail, ...connection }: ConnectionContext = {}): Promise<Hooks> {
    const { context, definition } = this;
    if (definition.module === undefined) return new Hooks(context);
    const unavailable = (name: string) => () => {
      throw new Error(`context.${name} is not available for this kind of service`);
    };
    const given: SourceModuleContext = {
      options: definition.options ?? {},
      state: this.state,
      fetch: (url, init) => this.fetch(url, init),
      pause: (ms) => this.queue.obey({ action: 'pause', problem: '', pause: Number(ms) || 'unknown' }),
      hide: (secret) => context.hide?.(secret),
      send: unavailable('send'),
      refuse: unavailable('refuse'),
      gap: unavailable('gap'),
      ...connection,
    };
    const failed = fail ?? ((problem: string) => this.statistics.failed(problem));
    return new Hooks(context, {
      module: definition.module,
      given,
      inTime: (start) => this.inTime('the module did not start', start),
      failed: (problem) => void (this.closing.signal.aborted || failed(problem)),
    }).start();
  }

  /** Adds the source's query, headers and token, and lets the module change the result. */
  async prepare(request: SourceRequest, hooks: Hooks): Promise<SourceRequest> {
    const { definition, oauth } = this;
    const token = oauth && (await this.tokenOf(oauth));
    const url = new URL(request.url);
    const pairs = url.search.slice(1).split('&');
    // The link to a next page may encode the same parameter differently.
    const normalized = (pair: string) => String(new URLSearchParams(pair));
    const missing = (definition.query ?? []).filter(
      (pair) => !pairs.some((each) => normalized(each) === normalized(pair)),
    );
    if (missing.length > 0) url.search = [...pairs.filter((pair) => pair !== ''), ...missing].join('&');
    const headers: Record<string, string> = { 'user-agent': 'trunkline', ...request.headers, ...definition.headers };
    const text = token?.value instanceof CookieJar ? token.value.headerAt(this.context.clock.now()) : token?.value;
    if (text !== undefined) addToken(oauth!.definition, text, headers);
    const changed = await hooks.request({ ...request, url: url.href, headers });
    const prepared = { ...changed, headers: { ...changed.headers } };
    if (token !== undefined) this.tokens.set(prepared.headers, token);
    if (/^http/.test(url.protocol) && new URL(prepared.url).origin !== url.origin) {
      throw new SourceError('the hook "request" must not change the origin');
    }
    this.trace(prepared);
    return prepared;
  }

  /** Like `prepare`, for a request that has been paid for. If a pause begins meanwhile, it waits for another turn. */
  async preparePaid(request: SourceRequest, hooks: Hooks, signal: AbortSignal): Promise<SourceRequest> {
    const paidAt = this.context.clock.now();
    const prepare = () => this.prepare(request, hooks);
    const prepared = await this.beforeSending(this.inTime('the request was not ready', prepare, signal));
    if (this.budget.pause === 0) return prepared;
    this.refund(paidAt);
    return this.queue.turn(signal).then(() => this.preparePaid(request, hooks, signal));
  }

  /** Runs a step between paying for a request and sending it. If the step fails, the request costs nothing. */
  beforeSending<T>(step: Promise<T>): Promise<T> {
    const paidAt = this.context.clock.now();
    return step.catch((error) => {
      this.refund(paidAt);
      throw error;
    });
  }

  private refund(paidAt: number): void {
    this.budget.refund(paidAt);
    this.queue.wake();
  }

  private tokenOf(oauth: OAuth): AccessToken | Promise<AccessToken> {
    this.closing.signal.throwIfAborted();
    return oauth.current(this.requester!) ?? this.inTime('no access token', () => oauth.renewed());
  }

  /**
   * Decides whether the response to a prepared request is an error, and applies its pause or its rejection of a token.
   * After redirects, pass the first request: a login page rejects the token that has led there, and not a newer one.
   */
  judge(
    request: SourceRequest,
    { status, header }: ResponseHead,
    document?: Document,
    reading: Reading = 'readable',
    service?: OwnRules,
  ): Verdict {
    let verdict = this.rulesOf(service).ofResponse(status, header, document);
    this.statistics.answered(status);
    const wasPaused = this.budget.pause > 0;
    this.queue.obey(verdict, status);
    if (verdict.action === 'accept' && !wasPaused && this.budget.pause >= LOGGED_PAUSE) {
      const fields = { source: this.statistics.name, pauseMs: Math.ceil(this.budget.pause) };
      this.context.log.info(fields, 'source pauses, as a successful response has asked');
    }
    const token = this.tokens.get(request.headers);
    // An answer that cannot be requested again is kept, unless the session is certain to have ended.
    const isOnlyAnswer = isUnrepeatable(service) && effectAfter('none', request) !== 'none' && status < 300;
    let hasNewToken: boolean;
    if (this.oauth?.hasEnded(token, isOnlyAnswer ? 'every' : 'some')) {
      // Only a rejection shows that the request has had no effect.
      const isRejection = status === 401 || status === 403 || verdict.rejectsToken === true;
      hasNewToken = this.oauth.rejected(token!, 'response') && (isRejection || !isUnrepeatable(service));
      // The response may be the one for a visitor, so it is neither data nor a refusal.
      if (verdict.action !== 'retry' && verdict.action !== 'pause')
        verdict = { action: 'retry', problem: SESSION_ENDED, pause: verdict.pause };
    } else hasNewToken = token !== undefined && this.judgeToken(token, status, verdict, reading);
    const problem = verdict.problem && (this.oauth?.explain(verdict.problem) ?? verdict.problem);
    return { ...verdict, status, hasNewToken, problem };
  }

  /** Returns true if the response rejects the token, and repeating the request gets a newer one. */
  private judgeToken(token: AccessToken, status: number, { action, rejectsToken }: Verdict, reading: Reading): boolean {
    const oauth = this.oauth!;
    if (reading === 'undecoded') return rejectsToken === true && oauth.rejected(token, 'undecoded');
    if (status === 401 || rejectsToken) return oauth.rejectedWith(token, status);
    if (action !== 'accept') return status === 403 && action === 'retry' && oauth.refused(token);
    if (reading === 'readable' && !isRedirect(status)) oauth.accepted();
    else oauth.tolerated();
    return false;
  }

  /** Names the session as a possible cause of a response that is not data. */
  suspectSession(problem: string): string {
    return this.oauth === undefined ? problem : `${problem}; ${LOGIN_PAGE}`;
  }

  /**
   * Notes a successful WebSocket handshake, so that the next rejection of a token counts as its expiry.
   * @throws SourceError if the handshake has ended the session.
   */
  upgraded({ headers }: SourceRequest): void {
    if (this.oauth?.hasEnded(this.tokens.get(headers))) throw new SourceError(SESSION_ENDED);
    this.oauth?.accepted();
  }

  /** Like `judge`, for a message on the connection that a request has opened. Returns undefined if it is no error. */
  judgeMessage({ headers }: SourceRequest, document: Document, service?: OwnRules): Verdict | undefined {
    const verdict = this.rulesOf(service).ofMessage(document);
    if (verdict === undefined) return undefined;
    this.statistics.answered();
    this.queue.obey(verdict);
    const token = verdict.rejectsToken ? this.tokens.get(headers) : undefined;
    if (token === undefined) return verdict;
    const hasNewToken = this.oauth!.rejected(token, 'message');
    return { ...verdict, hasNewToken, problem: this.oauth!.explain(verdict.problem) };
  }

  /** Sends a request, and resolves when the headers have arrived. */
  async open(request: SourceRequest, signal: AbortSignal): Promise<OpenResponse> {
    const paidAt = this.context.clock.now();
    this.statistics.requests++;
    try {
      const response = await this.transport(
        { ...request, headers: { 'accept-encoding': 'gzip, br', ...request.headers } },
        signal,
        () => this.refund(paidAt),
      );
      // Only a proxy sends this status, instead of forwarding the request.
      if (response.status === 407) this.refund(paidAt);
      this.keepCookies(request, response);
      return response;
    } catch (error) {
      throw networkError(signal.aborted ? signal.reason : error);
    }
  }

  /** Applies the cookies of a response to the session with which its request was prepared. */
  keepCookies({ url, headers }: SourceRequest, response: ResponseHead): void {
    const jar = this.tokens.get(headers)?.value;
    if (!(jar instanceof CookieJar)) return;
    jar.update(response, url, this.context.clock.now());
    for (const [index, secret] of jar.secrets.entries())
      this.context.hide?.(secret, `${this.statistics.name} ${index}`);
  }

  /** Reads a whole response. An error response keeps its status and headers even if its body is too long or incomplete. */
  async read(response: OpenResponse, service?: OwnRules): Promise<Response> {
    const { status, header } = response;
    const mayBeData = status < 300 || this.rulesOf(service).mayRead(status);
    const { maxBody } = this.definition;
    const limit = status < 300 ? maxBody : Math.max(MAX_ERROR_BODY, mayBeData ? maxBody : 0);
    // A body that is too large or incomplete is never judged.
    this.statistics.answered(status);
    try {
      const body = await readBody(response.chunks, limit);
      if (body === undefined) throw new SourceError(`the response exceeds ${limit} bytes`);
      return { status, header, body };
    } catch (error) {
      if (status < 300) throw networkError(error);
      const defect = networkError(error, `the source answered ${status}, but its body was interrupted`);
      return { status, header, body: new Uint8Array(), ...(mayBeData && { defect }) };
    }
  }

  /** Sends a request and reads its response within `timeout`. */
  exchange(request: SourceRequest, signal?: AbortSignal, service?: OwnRules): Promise<Response> {
    return this.inTime('no response', async (limited) => this.read(await this.open(request, limited), service), signal);
  }

  /** Runs a task with a signal that aborts after `timeout`. */
  inTime<T>(
    what: string,
    task: (signal: AbortSignal) => Promise<T>,
    outer: AbortSignal = this.closing.signal,
  ): Promise<T> {
    return withTimeout({ timers: this.context.timers, ms: this.definition.timeout, what, outer }, task);
  }

  /** Implements `context.fetch`. Only the source's own host receives its credentials. */
  private async fetch(...[address, init = {}]: Parameters<SourceModuleContext['fetch']>) {
    const own = new URL(this.definition.url.replace(/^ws/, 'http'));
    const url = new URL(address, own);
    const headers = Object.fromEntries(
      Object.entries(init.headers ?? {}).map(([name, text]) => [name.toLowerCase(), text]),
    );
    let request: SourceRequest = { method: init.method ?? 'GET', url: url.href, headers, body: init.body };
    const { signal } = this.closing;
    await this.queue.turn(signal);
    if (url.origin === own.origin) request = await this.preparePaid(request, new Hooks(this.context), signal);
    const { status, header, body } = await this.exchange(request);
    this.judge(request, { status, header });
    return { status, header, text: () => textOf(body) ?? '', json: () => parseDocument(body)?.value };
  }

  private trace({ method, url, headers, body }: SourceRequest): void {
    const { context, definition } = this;
    if (context.trace === undefined) return;
    // A module's own headers can be signatures or keys of any length.
    const isShown = (name: string) => /^(user-agent|accept|content-type|if-|last-event-id)/.test(name);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${isShown(name) ? value : '(hidden)'}`);
    const pairs = definition.query ?? new URL(url).search.slice(1).split('&');
    const shown = pairs.reduce((text, pair) => text.replaceAll(pair, pair.replace(/=.*/s, '=(hidden)')), url);
    context.trace('request', [`${method} ${shown}`, ...lines, ...(body === undefined ? [] : ['', body])].join('\n'));
  }
}
