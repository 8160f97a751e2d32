import { isDeepStrictEqual } from 'node:util';
import { exponentialDelay } from '../../../core/backoff.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import type { OAuthDefinition } from '../../kinds/oauth.js';
import { requestedPause } from '../rate-limit.js';
import { Withheld } from '../rotation-guard.js';
import { backoff, type SourceContext, SourceError, type SourceStatistics, Timeout } from '../source.js';
import { assertionFields, lacksSubject } from './assertion.js';
import { CookieJar } from './cookies.js';
import { describeRefusal, lifetimeOf, readToken, refusalWaitOf, secretsOf } from './login.js';
import type { AccessToken, Holder, RefreshToken } from './refresh-token.js';
import { requestToken, type TokenAnswer } from './token-endpoint.js';

/** Share of a token's lifetime after which it is renewed. */
const RENEW_AFTER = 0.8;
/** Minimum time from renewal to expiry, in ms. Servers round the expiry down to a whole second. */
const MIN_MARGIN = 2000;
/** Minimum time between two token requests, in ms. */
const MIN_INTERVAL = 1000;
/** The time up to which `refusalWait` doubles, in ms. */
const MAX_REFUSAL_WAIT = 3_600_000;
/** The statuses below 500 which state that a login has not reached the check of its password. */
const NOT_CHECKED = [404, 408, 409, 429];
/** Number of consecutive answers with 403 that count as a rejection. A single one usually concerns its URL. */
const MAX_FORBIDDEN = 3;
/** Time after which a token that a feed has not rejected counts as accepted, in ms. */
const PROVEN_AFTER = 60_000;
/** The fields in which servers state the lifetime of a refresh token, in seconds. RFC 6749 defines none. */
const LIFETIME_FIELDS = ['refresh_token_expires_in', 'refresh_expires_in', 'x_refresh_token_expires_in'];

export const SESSION_ENDED =
  'the source has deleted a cookie of the session, which needs every cookie of the login unless "oauth.sessionCookie" names one';

const SHORT_SESSIONS =
  'two sessions in a row were rejected within a minute, as after a wrong password; if sessions are that short, set "oauth.expiresIn"';

/**
 * How the API has rejected a token.
 * - `response`, `message`: in a response, or in a message after a successful response.
 * - `permission`: with status 403, although the login has matched `success`.
 * - `undecoded`: with a page that the module has thrown on, which may be a login page or a maintenance page.
 */
type Rejection = 'response' | 'message' | 'permission' | 'undecoded';

/** A weak rejection need not concern the session, so its wait never delays a login that has another cause. */
const isWeak = (rejection: Rejection | undefined): boolean => rejection === 'permission' || rejection === 'undecoded';

/** The means by which the current client of a source requests a token. */
export interface Requester {
  readonly holder: Holder;
  readonly source: EndpointDefinition;
  readonly refreshToken: RefreshToken | undefined;
}

/** Obtains and renews the access token of a source (RFC 6749, sections 4.4 and 6, and RFC 7523). */
export class OAuth {
  private token: AccessToken | undefined = undefined;
  private rejection: Rejection | undefined = undefined;
  /** Whether a request has succeeded with these credentials. */
  private hasWorked = false;
  private pending: Promise<void> | undefined = undefined;
  private failure: SourceError | undefined = undefined;
  private failures = 0;
  /** Number of those failures in which the endpoint has refused the request. */
  private refusals = 0;
  private notBefore = Number.NEGATIVE_INFINITY;
  /** The earliest time of a login whose only cause is a weak rejection. */
  private weakBackoff = Number.NEGATIVE_INFINITY;
  /** Runs after a refused login, or after rejected sessions, which some servers issue for a wrong password. */
  private readonly loginWait: Timeout;
  private loginWaitMs = 0;
  /** Called when that wait has expired or has been lifted. */
  onLoginDue = () => {};
  /** Number of consecutive tokens that were rejected in each way. */
  private readonly rejections: Record<Rejection, number> = { response: 0, message: 0, permission: 0, undecoded: 0 };
  private forbidden = 0;

  constructor(
    readonly definition: OAuthDefinition,
    private readonly context: SourceContext,
    private readonly statistics: SourceStatistics,
  ) {
    this.loginWait = new Timeout(context.timers, () => this.onLoginDue());
  }

  /** Adds what keeps the source from a new session to the description of a problem. */
  explain(problem: string): string {
    const failure = this.rejection === 'undecoded' ? this.failure : undefined;
    return failure === undefined ? this.withWait(problem) : `${problem}; ${failure.message}`;
  }

  private withWait(problem: string): string {
    if (!this.loginWait.active) return problem;
    return `${problem}; logins are paused for ${Math.ceil(this.loginWaitMs / 1000)} s, or until "trunkline resume-source"`;
  }

  /** Ends the wait after a refused login. */
  resume(): void {
    this.weakBackoff = Number.NEGATIVE_INFINITY;
    if (!this.loginWait.active) return;
    this.notBefore = Number.NEGATIVE_INFINITY;
    this.loginWait.start(0);
  }

  /** Starts a renewal if one is due. Returns the token if a request need not wait for that. */
  current(requester: Requester): AccessToken | undefined {
    if (this.hasEnded(this.token)) this.rejected(this.token!, 'response');
    const { token } = this;
    const isRejected = this.rejection !== undefined;
    const now = this.context.clock.now();
    if ((token === undefined || isRejected || now >= token.renewAt) && this.mayRenew) void this.startRenewal(requester);
    return token !== undefined && !isRejected && now < token.expiresAt - MIN_MARGIN / 2 ? token : undefined;
  }

  /** Uses the refresh token once half of its lifetime has passed, so that it does not lapse while nobody subscribes. */
  keepAlive(requester: Requester): void {
    if (this.pending !== undefined || !this.mayRenew) return;
    const term = requester.refreshToken!.termOf(requester.holder);
    const lifetime = Math.min(term?.stated ?? Infinity, this.definition.refreshTokenLifetime ?? Infinity);
    // The age of a token that has only been configured is unknown.
    const age = term === undefined ? lifetime : Date.now() - term.usedAt;
    const hasLapsed = age > lifetime && this.failure !== undefined;
    if (lifetime === Infinity || age < lifetime / 2 || hasLapsed) return;
    void this.startRenewal(requester).then(() => this.failure && this.statistics.failed(this.failure.message));
  }

  /** Whether a session has lost a cookie. Many sites answer a request without it with their public data. */
  hasEnded(token: AccessToken | undefined, how: 'some' | 'every' = 'some'): boolean {
    return token?.value instanceof CookieJar && token.value.lacks(how, this.context.clock.now());
  }

  /** Whether a weak rejection is the only reason to renew the token. */
  private get isDoubted(): boolean {
    return isWeak(this.rejection) && this.context.clock.now() < this.token!.renewAt;
  }

  private get mayRenew(): boolean {
    const now = this.context.clock.now();
    if (this.isDoubted && now < this.weakBackoff) return false;
    return now >= this.notBefore && !this.loginWait.active;
  }

  private startRenewal(requester: Requester): Promise<void> {
    this.pending ??= this.renew(requester).finally(() => {
      this.pending = undefined;
    });
    return this.pending;
  }

  /**
   * Waits for the renewal. While it fails, the old token is used until it expires.
   * @throws SourceError
   */
  async renewed(): Promise<AccessToken> {
    await this.pending;
    const { token, failure } = this;
    // Another 401 would hide why there is no new token.
    const isSpent =
      this.rejection !== undefined &&
      this.rejection !== 'undecoded' &&
      (failure?.cause instanceof Withheld || refusalWaitOf(this.definition) > 0);
    const isUsable = token !== undefined && !this.hasEnded(token);
    if (isUsable && (failure === undefined || (!isSpent && this.context.clock.now() < token.expiresAt))) return token;
    // No other runner would get a token either.
    if (failure?.cause instanceof Refusal) this.statistics.answered(failure.cause.status);
    else if (failure?.cause instanceof Withheld) this.statistics.answered();
    throw failure ?? new SourceError(this.withWait(SESSION_ENDED), true);
  }

  accepted(): void {
    // A session that works proves the password, even if another URL rejects it.
    if (this.rejections.message <= 1 && this.refusals === 0) this.loginWait.stop();
    if (this.rejection === 'undecoded') this.rejection = undefined;
    this.hasWorked = true;
    this.rejections.response = 0;
    this.rejections.permission = 0;
    this.rejections.undecoded = 0;
    this.weakBackoff = Number.NEGATIVE_INFINITY;
    this.forbidden = 0;
  }

  /**
   * Notes a redirect or an unreadable body, which may be a login page. Once the credentials have worked, it counts as a
   * success, so that a short outage behind a redirect pauses no logins.
   */
  tolerated(): void {
    if (this.hasWorked && this.rejection !== 'undecoded') this.accepted();
  }

  /** Notes a 403, with which some gateways reject an expired token. Returns true like `rejected`. */
  refused(token: AccessToken): boolean {
    return token === this.token && ++this.forbidden >= MAX_FORBIDDEN && this.rejectedWith(token, 403);
  }

  /** Like `rejected`, for a response with the given status. */
  rejectedWith(token: AccessToken, status: number): boolean {
    // A server may issue a session for any password, so status 403 can be the only sign that the password has changed.
    return this.rejected(token, status === 403 && this.definition.success !== undefined ? 'permission' : 'response');
  }

  /** Notes that the API has rejected a token. Returns true if repeating the request gets a newer one. */
  rejected(token: AccessToken, rejection: Rejection): boolean {
    if (token !== this.token) return true;
    const isNews = this.rejection === undefined || (isWeak(this.rejection) && !isWeak(rejection));
    if (isNews) this.countRejection(token, rejection);
    return this.pending !== undefined || this.mayRenew;
  }

  private countRejection({ issuedAt, renewAt }: AccessToken, rejection: Rejection): void {
    const now = this.context.clock.now();
    this.rejection = rejection;
    // A connection keeps its token beyond the stated lifetime.
    if (now >= Math.min(issuedAt + PROVEN_AFTER, renewAt)) this.rejections.message = 0;
    const count = ++this.rejections[rejection];
    if (count === 1) {
      if (this.failure === undefined) this.notBefore = Number.NEGATIVE_INFINITY;
      return;
    }
    // An API that rejects every token must not cause a token request per poll.
    const until = now + backoff(MIN_INTERVAL, count);
    if (isWeak(rejection)) {
      this.weakBackoff = Math.max(until, now + (rejection === 'undecoded' ? this.refusalWait(count - 1) : 0));
      return;
    }
    this.notBefore = Math.max(this.notBefore, until);
    this.pauseLogins(count - 1);
    if (rejection === 'message' && renewAt === Number.POSITIVE_INFINITY) this.statistics.advise(SHORT_SESSIONS);
  }

  /** @param count The number of consecutive signs of a wrong password. */
  private refusalWait(count: number): number {
    const first = refusalWaitOf(this.definition);
    return first && exponentialDelay(first, Math.max(first, MAX_REFUSAL_WAIT), count - 1);
  }

  private pauseLogins(count: number): void {
    const wait = this.refusalWait(count);
    if (wait === 0 || this.loginWait.active) return;
    this.loginWaitMs = Math.max(wait, Math.ceil(this.notBefore - this.context.clock.now()));
    this.loginWait.start(this.loginWaitMs);
  }

  private async renew(requester: Requester): Promise<void> {
    const { clock } = this.context;
    try {
      this.token = await this.obtain(requester);
      this.rejection = undefined;
      this.failure = undefined;
      this.failures = 0;
      this.refusals = 0;
      this.forbidden = 0;
      this.notBefore = this.token.issuedAt + MIN_INTERVAL;
    } catch (error) {
      if (error instanceof Refusal && lacksSubject(this.definition))
        this.statistics.advise(
          'the assertion has no "sub"; if the token endpoint requires it, set it in "oauth.jwt.claims"',
        );
      const pause = error instanceof Refusal ? Math.min(error.pause, 3_600_000) : 0;
      const delay = error instanceof Withheld ? MIN_INTERVAL : backoff(MIN_INTERVAL, ++this.failures);
      this.notBefore = clock.now() + Math.max(pause, delay);
      const isRefused = error instanceof Refusal && error.status < 500 && !NOT_CHECKED.includes(error.status);
      // A maintenance page can also replace the answer to the login.
      if (isRefused && this.isDoubted && this.rejection === 'undecoded')
        this.weakBackoff = clock.now() + this.refusalWait(this.rejections.undecoded++);
      else if (isRefused) this.pauseLogins(++this.refusals);
      this.failure = new SourceError(this.withWait(`no access token: ${(error as Error).message}`), true);
      this.failure.cause = error;
    }
  }

  private async obtain({ holder, source, refreshToken }: Requester): Promise<AccessToken> {
    const { definition, context } = this;
    const form = { ...definition.form, ...(await assertionFields(definition)) };
    if (refreshToken === undefined) return this.tokenOf(context.clock.now(), await requestToken(source, form, context));
    const reuse = () => {
      const other = refreshToken.lastIssued;
      const isUsable = other !== undefined && other.token !== this.token && context.clock.now() < other.token.renewAt;
      return isUsable && isDeepStrictEqual(other.definition, definition) ? other.token : undefined;
    };
    const request = async (text: string, rotate: (text: string) => Promise<void>) => {
      const began = context.clock.now();
      context.hide?.(text);
      const usedAt = Date.now();
      const answer = await requestToken(source, { ...form, refresh_token: text }, context);
      const { refresh_token: next } = answer.fields;
      const isGranted = answer.status < 300 || definition.success?.status?.includes(answer.status);
      if (isGranted && typeof next === 'string' && next !== '') {
        context.hide?.(next);
        await rotate(next);
      }
      const token = this.tokenOf(began, answer);
      refreshToken.lastIssued = { definition, token };
      const stated = LIFETIME_FIELDS.map((name) => 1000 * Number(answer.fields[name])).find((ms) => ms > 0);
      if (stated ?? definition.refreshTokenLifetime ?? refreshToken.termOf(holder))
        await refreshToken.saveTerm(holder, { usedAt, stated });
      return token;
    };
    return refreshToken.use(holder, request, reuse);
  }

  /** @throws Refusal */
  private tokenOf(issuedAt: number, answer: TokenAnswer): AccessToken {
    const { definition } = this;
    const { token_type: type } = answer.fields;
    const value = readToken(definition, answer);
    if (value === undefined) throw new Refusal(definition, answer);
    for (const secret of secretsOf(value)) this.context.hide?.(secret);
    // RFC 6749 forbids the use of an unknown type, but servers give their bearer tokens all kinds of names.
    if (definition.send === undefined && typeof type === 'string' && type.toLowerCase() !== 'bearer')
      this.statistics.advise(
        'the "token_type" is not "Bearer", but the token is sent as one; "oauth.send" can change that',
      );
    const lifetime = lifetimeOf(definition, answer, value, (advice) => this.statistics.advise(advice));
    const renewAfter = Math.min(lifetime * RENEW_AFTER, Math.max(lifetime / 2, lifetime - MIN_MARGIN));
    return { value, issuedAt, renewAt: issuedAt + renewAfter, expiresAt: issuedAt + lifetime };
  }
}

/** An answer of the token endpoint that is no success, or has no token. */
class Refusal extends SourceError {
  /** The pause that the endpoint asks for, in ms. */
  readonly pause: number;
  readonly status: number;

  constructor(definition: OAuthDefinition, answer: TokenAnswer) {
    super(describeRefusal(definition, answer));
    this.status = answer.status;
    this.pause = Number(requestedPause(answer.status, answer.header)) || 0;
  }
}
