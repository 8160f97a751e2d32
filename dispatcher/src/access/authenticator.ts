import { type Log, TrunklineError } from '@trunkline/proto';
import {
  Access,
  type AccessDefinition,
  type CredentialTools,
  JWT_PATTERN,
  type PresentedKey,
  type Principal,
} from './access.js';
import type { AuditTrail } from './audit.js';
import { AuthenticationError } from './authentication-error.js';
import type { ClaimWarnings } from './claim-warnings.js';
import { type ExpiryClock, LivePrincipals } from './live-principals.js';
import { RecentMap } from './recent-map.js';

/** Bounds the verified tokens that are kept: about 8,000 of the usual length. */
const TOKEN_CHARACTERS = 4 * 1024 * 1024;
const TOKEN_OVERHEAD = 512;

/** The authenticated principal, or the reason why authentication failed. */
export type AuthResult = Principal | TrunklineError;

/** The authentication settings of the configuration. */
interface AuthSettings {
  readonly access?: AccessDefinition | undefined;
  readonly tokens: readonly string[];
}

/** The dispatcher services that authentication uses. */
interface AuthServices extends ExpiryClock {
  readonly log: Log;
  readonly audit: AuditTrail;
  readonly claimWarnings: ClaimWarnings;
  readonly bulkTasks: { each<Item>(items: Iterator<Item>, run: (item: Item) => void): void };
  readonly credentials: CredentialTools | undefined;
  readonly adminToken: string | undefined;
}

/**
 * Authenticates clients on every listener, writes failures to the audit log, and keeps the principals of connected
 * clients current.
 */
export class Authenticator {
  /** Optional hook that is tried before the configured tokens. The cluster uses it to authenticate other nodes. */
  extension: ((token: string) => AuthResult | undefined) | undefined = undefined;
  readonly principals: LivePrincipals;
  /** JWTs are counted apart, so that busy backends do not hide a failure of the identity provider. */
  readonly logins = { jwt: { accepted: 0, refused: 0 }, other: { accepted: 0, refused: 0 } };
  private access: Access;
  /** Changes with every reload and every change of the signing keys. */
  private version = 0;
  /** The tokens that have been verified under the current version. An HTTP client sends its token with every call. */
  private readonly verified = new RecentMap<Principal>(TOKEN_CHARACTERS, TOKEN_OVERHEAD);

  constructor(
    private readonly services: AuthServices,
    private settings: AuthSettings,
  ) {
    this.access = new Access(settings.access, settings.tokens, services.credentials, services.adminToken);
    this.principals = new LivePrincipals(services);
    this.configureCredentials();
  }

  private configureCredentials(): void {
    const { credentials, log } = this.services;
    credentials?.configure?.(this.settings.access, { log, keysWithdrawn: () => this.signingKeysChanged() });
  }

  /** Applies the authentication settings of a reloaded configuration, to connected clients too. */
  reload(settings: AuthSettings): void {
    const { credentials, adminToken, bulkTasks } = this.services;
    const isSameJwt = JSON.stringify(settings.access?.jwt) === JSON.stringify(this.settings.access?.jwt);
    this.settings = settings;
    this.access = new Access(settings.access, settings.tokens, credentials, adminToken);
    this.forgetVerified();
    this.configureCredentials();
    bulkTasks.each(this.principals.values(), (live) => {
      const found = this.access.recheck(live.current);
      if (found === undefined) live.revoke('the configuration has changed');
      else {
        this.services.claimWarnings.check(found);
        live.update(found);
      }
    });
    if (!isSameJwt) this.signingKeysChanged();
  }

  /** Returns the rules that `reload` would apply to each connected client. */
  preview({ access, tokens }: AuthSettings): Access {
    return new Access(access, tokens, this.services.credentials);
  }

  /** Verifies the JWTs of all connected clients again, and disconnects the clients whose token is now rejected. */
  signingKeysChanged(): void {
    this.forgetVerified();
    this.principals
      .verifyTokens(async (token) => this.check(token))
      .catch((error) =>
        this.services.log.error({ failure: 'internal', error: String(error) }, 'verifying the tokens in use failed'),
      );
  }

  private forgetVerified(): void {
    this.version++;
    this.verified.clear();
  }

  /** Checks credentials. An asynchronous check is repeated if a reload or a key change has overtaken it. */
  private check(token: string, shown?: PresentedKey): AuthResult | Promise<AuthResult> {
    const known = this.findVerified(token);
    if (known !== undefined) return known;
    const { version } = this;
    const found = this.access.identify(token, shown);
    if (!(found instanceof Promise)) return this.remember(token, found);
    return found.then((result) => (version === this.version ? this.remember(token, result) : this.check(token, shown)));
  }

  private findVerified(token: string): Principal | undefined {
    const known = token === '' ? undefined : this.verified.get(token);
    return known?.expires === undefined || this.services.date() < known.expires ? known : undefined;
  }

  /** Returns the current principal of a token, unless the token is rejected or its signature has to be verified. */
  recall(token: string): Principal | undefined {
    const found = this.check(token);
    return found instanceof Promise || found instanceof TrunklineError ? undefined : found;
  }

  private remember(token: string, found: AuthResult): AuthResult {
    const isCostly = !(found instanceof TrunklineError) && (found.by === 'signature' || found.by === 'hash');
    if (!isCostly) return found;
    this.verified.set(token, found);
    this.services.claimWarnings.check(found);
    this.services.claimWarnings.checkUser(found, this.settings.access?.jwt?.user);
    return found;
  }

  /**
   * Authenticates a token, which is empty if the client presented none.
   * @param name The client's self-reported name.
   * @param shown The client's public key, used only if there is no token.
   */
  identify(token: string, name: string, address: string, shown?: PresentedKey): AuthResult | Promise<AuthResult> {
    const found = this.verify(token, name, address, shown);
    return found instanceof Promise ? found.then((late) => this.countAccepted(late)) : this.countAccepted(found);
  }

  /** Like `identify`, but does not count a success, because the login is counted elsewhere. */
  verify(token: string, name: string, address: string, shown?: PresentedKey): AuthResult | Promise<AuthResult> {
    const found = this.extension?.(token) ?? this.check(token, shown);
    const audited = (result: AuthResult) => {
      if (result instanceof TrunklineError) this.logFailure(result, name, address, JWT_PATTERN.test(token));
      return result;
    };
    return found instanceof Promise ? found.then(audited) : audited(found);
  }

  /**
   * Authenticates a configured user by name and password. Resolves with undefined if the configuration has no such user.
   * @param address The client's IP address.
   */
  async identifyUser(name: string, password: string, address: string): Promise<AuthResult | undefined> {
    const { access } = this;
    const found = await access.identifyUser(name, password, address);
    if (access !== this.access) return this.identifyUser(name, password, address);
    if (found instanceof TrunklineError) this.logFailure(found, name, address);
    return found && this.countAccepted(found);
  }

  /** Authenticates a client by the common name of its verified certificate. */
  identifyCertificate(name: string, address: string): AuthResult {
    const found = this.access.identifyCertificate(name);
    if (found instanceof TrunklineError) this.logFailure(found, name, address);
    return this.countAccepted(found);
  }

  /** Returns the current form of a principal that is not in `principals`, such as that of a slow HTTP request. */
  async refresh(principal: Principal, address: string): Promise<AuthResult> {
    const checked = principal.by === 'signature' ? await this.check(principal.proof) : this.access.recheck(principal);
    const found = checked ?? new TrunklineError('UNAUTHENTICATED', 'the configuration has changed');
    if (found instanceof TrunklineError) this.logFailure(found, principal.name, address, principal.by === 'signature');
    return found;
  }

  /** Counts a login if it has succeeded and is not anonymous. */
  countAccepted(found: AuthResult): AuthResult {
    if (found instanceof TrunklineError || found.by === 'nothing') return found;
    (found.by === 'signature' ? this.logins.jwt : this.logins.other).accepted++;
    return found;
  }

  /** Counts a failed login, and writes it to the log and the audit log. */
  logFailure(error: TrunklineError, name: string, address: string, isJwt = false): void {
    (isJwt ? this.logins.jwt : this.logins.other).refused++;
    const reason = error instanceof AuthenticationError ? error.reason : error.message;
    this.services.log.warn({ peer: name, address, reason }, 'authentication failed: credentials refused');
    this.services.audit.noteRefusedLogin(name, address, error.code, reason);
  }
}
