import { createUserCheck, messageOf, TrunklineError, type UserCheck } from '@trunkline/proto/internal';
import { isUnnamedJwt, mayBeOtherUser, rankOf, userOf } from './token-user.js';

export type TokenFunction = () => string | Promise<string>;

/** The provider component as seen by a login. */
interface LoginOwner {
  /** Calls the token function of the latest committed render. */
  readonly token: TokenFunction;
  /** The token with which the login began, unless it has a token function. */
  readonly firstToken: string;
  readonly userClaim: string | undefined;
  /** Starts another login. */
  replace(): void;
  /** Replaces the connection within this login. */
  reconnect(): void;
  report(error: TrunklineError): void;
  warnOnce(text: string): void;
}

/** Backoff between the checks of an asynchronous token function while renders keep coming, in milliseconds. */
const FIRST_PAUSE = 250;
const LONGEST_PAUSE = 30_000;
/** A synchronous token function causes the renders itself if it is called this often without a pause of so many ms. */
const LOOP = { calls: 40, pause: 100 };
const UNNAMED =
  'the token has no user ID in this claim, so useEvents repeats or misses events if a refresh changes a custom claim: set userClaim on TrunklineProvider to the claim that has it';

/**
 * One user's time at one dispatcher, which can outlast several tokens and connections. Hooks keep data only within a
 * login. With a token function, the login watches the function's results and ends when they name another user,
 * or none.
 */
export class Login {
  private readonly checkReportedUser = createUserCheck();
  /** The token that identifies this login's user. */
  private userToken: string | undefined = undefined;
  /** The latest token that the dispatcher has accepted, and the user that it has reported. */
  private accepted = { token: '', user: '' };
  /** The latest token that a connection has received from the function. */
  private usedToken = '';
  private hasRenderedSinceUse = false;
  /** `retrying` lasts from the reconnect after a final rejection until the dispatcher answers. */
  private rejection: 'none' | 'final' | 'retrying' = 'none';
  private client: object | undefined = undefined;
  private hasConnected = false;
  private isAsync = false;
  /** The calls during renders since the last pause. */
  private renders = { count: 0, lastAt: 0 };
  private isCheckDue = false;
  private pause: ReturnType<typeof setTimeout> | undefined = undefined;
  private phase: 'new' | 'mounted' | 'unmounted' = 'new';
  /** The functions that release a client which a command keeps open. */
  private readonly held = new Set<() => void>();
  /** Whether the token function's failure has been reported. Another report could cause a loop of renders. */
  private isFailing = false;

  /** @param followsUser Whether an earlier login had credentials, so that the page may hold another user's data. */
  constructor(
    readonly followsUser: boolean,
    private readonly owner: LoginOwner,
  ) {}

  /** Starts watching, and returns the function that stops it. */
  mount(): () => void {
    this.phase = 'mounted';
    if (this.hasLostToken) this.wait(FIRST_PAUSE);
    return () => {
      this.phase = 'unmounted';
      for (const release of this.held) release();
      clearTimeout(this.pause);
      this.pause = undefined;
    };
  }

  private get isMounted(): boolean {
    return this.phase === 'mounted';
  }

  get hasEnded(): boolean {
    return this.phase === 'unmounted';
  }

  /** Returns a function that calls `release` once. The end of the login calls it too, so no client outlasts its user. */
  hold(release: () => void): () => void {
    const releaseOnce = () => {
      if (this.held.delete(releaseOnce)) release();
    };
    this.held.add(releaseOnce);
    return releaseOnce;
  }

  /** The token function for connections. It withholds another user's token, so that two users' rows never mix. */
  readonly fetchToken = (): string | Promise<string> => {
    const result = this.call(this.owner.token);
    this.isAsync = isPending(result);
    return this.isAsync ? Promise.resolve(result).then((token) => this.admit(token)) : this.admit(result as string);
  };

  /**
   * Shared by the login's connections, because the dispatcher may distinguish users whose tokens look alike. If only the
   * page knows the claim that names the user, `admit` decides.
   */
  readonly checkUser: UserCheck = (user, token) => {
    if (this.owner.userClaim !== undefined && user.startsWith('claims-')) return undefined;
    const error = this.checkReportedUser(user, token);
    if (error === undefined && user !== '') this.accepted = { token: token ?? this.accepted.token, user };
    return error;
  };

  /** Whether a token differs in a claim that may name the dispatcher's user. A `userClaim` settles which one does. */
  changesReportedUser(token: string): boolean {
    return this.owner.userClaim === undefined && mayBeOtherUser(token, this.accepted);
  }

  /** Calls a token function and reports its failure, which may be temporary and therefore does not end the login. */
  private call(token: TokenFunction): string | Promise<string> {
    const returned = (result: string) => {
      if (typeof result === 'string') this.isFailing = false;
      return result;
    };
    const threw = (error: unknown): never => {
      this.failed(messageOf(error), error);
      throw error;
    };
    try {
      const result = token();
      return isPending(result) ? Promise.resolve(result).then(returned, threw) : returned(result as string);
    } catch (error) {
      return threw(error);
    }
  }

  private failed(reason: string, cause?: unknown): void {
    if (this.isFailing) return;
    this.isFailing = true;
    const error = new TrunklineError('UNAUTHENTICATED', `the token function failed: ${reason}`, {
      cause,
      retryable: true,
    });
    // The function may have been called during a render, in which the application must not set state.
    void Promise.resolve().then(() => this.isMounted && this.owner.report(error));
  }

  private admit(token: string): string | Promise<never> {
    if (this.hasConnected && this.isOtherUser(token)) {
      this.end();
      return new Promise(() => {});
    }
    if (typeof token !== 'string') {
      this.failed(`it returned ${String(token)} instead of a string`);
      return token;
    }
    if (!this.hasConnected) this.userToken = token;
    this.usedToken = token;
    this.hasRenderedSinceUse = false;
    if (this.hasLostToken && this.pause === undefined) this.wait(FIRST_PAUSE);
    return token;
  }

  /** An outage of the token endpoint looks like a logout, and no render marks its end, so the checks continue. */
  private get hasLostToken(): boolean {
    return this.followsUser && this.userToken === '';
  }

  /** Records that the dispatcher has accepted a token. Until then, a rejected token may be followed by any other. */
  connected(): void {
    this.hasConnected = true;
    this.rejection = 'none';
    if (this.userToken !== undefined && !this.isOwnToken(this.usedToken)) this.end();
    else if (this.isCheckDue && this.pause === undefined) this.check(FIRST_PAUSE);
  }

  opened(client: object): void {
    this.client = client;
    if (this.rejection === 'final') this.rejection = 'retrying';
  }

  /** If the current client has failed for good, the function's next token gets another attempt. */
  closed(client: object): void {
    if (client !== this.client || this.userToken === undefined || !this.isMounted) return;
    this.rejection = 'final';
    if (this.hasRenderedSinceUse) this.rendered();
  }

  /** Connects again if the function has a newer token, which may permit what the current one does not. */
  forbidden(): Promise<void> | undefined {
    if (this.userToken === undefined) return undefined;
    return this.nextToken().then(
      (token) => this.follow(token, !this.isDoubtful(token)),
      () => {},
    );
  }

  /** Whether a synchronous token function names another user. A render can ask this before it shows any row. */
  isOver(token: TokenFunction): boolean {
    if (this.userToken === undefined || this.isAsync) return false;
    const now = performance.now();
    this.renders = { count: now - this.renders.lastAt > LOOP.pause ? 1 : this.renders.count + 1, lastAt: now };
    // A function that sets state is checked with a backoff, like an asynchronous one.
    this.isAsync = this.renders.count > LOOP.calls;
    if (this.isAsync) return false;
    try {
      const result = this.call(token);
      this.isAsync = isPending(result);
      if (this.isAsync) Promise.resolve(result).catch(() => {});
      return !this.isAsync && this.isOtherUser(result);
    } catch {
      return false;
    }
  }

  /** Checks the token function after a render, which may have been caused by a change of user or a fresh token. */
  rendered(): void {
    this.hasRenderedSinceUse = true;
    if (!this.isAsync && this.rejection === 'none') return;
    this.isCheckDue = true;
    if (this.userToken !== undefined && this.pause === undefined) this.check(FIRST_PAUSE);
  }

  /** The pause grows, because a function that sets state causes the render that asks for the next check. */
  private check(pauseMs: number): void {
    this.isCheckDue = false;
    this.wait(pauseMs);
    void this.nextToken()
      .then(
        (token) => this.follow(token, this.rejection === 'final' && !this.hasLostToken),
        () => {},
      )
      .then(() => this.wait(pauseMs));
  }

  private async nextToken(): Promise<string> {
    return this.call(this.owner.token);
  }

  private follow(token: string, needsNewToken: boolean): void {
    if (this.isOtherUser(token)) this.end();
    else if (needsNewToken && token !== this.usedToken && this.isMounted) this.owner.reconnect();
  }

  private wait(pauseMs: number): void {
    if (!this.isMounted) return;
    clearTimeout(this.pause);
    this.pause = setTimeout(() => {
      this.pause = undefined;
      if (this.isCheckDue || this.hasLostToken) this.check(Math.min(LONGEST_PAUSE, 2 * pauseMs));
    }, pauseMs);
  }

  /** Warns if any changed claim, such as a random CSRF value, would count as another user. */
  expectNamedUser(): void {
    const { firstToken, userClaim } = this.owner;
    if (isUnnamedJwt(this.userToken ?? firstToken, userClaim)) this.owner.warnOnce(UNNAMED);
  }

  private isOwnToken(token: string): boolean {
    const { userClaim } = this.owner;
    return userOf(token, userClaim) === userOf(this.userToken ?? '', userClaim) && !this.changesReportedUser(token);
  }

  private isOtherUser(token: unknown): boolean {
    return typeof token !== 'string' || (!this.isDoubtful(token) && !this.isOwnToken(token));
  }

  /** Whether a result may be the error page of a token endpoint. It names a user only once the dispatcher accepts it. */
  private isDoubtful(token: string): boolean {
    return token !== '' && rankOf(token) < rankOf(this.userToken ?? '');
  }

  private end(): void {
    if (this.isMounted) this.owner.replace();
  }
}

const isPending = (result: unknown) => typeof result === 'object' && result !== null;
