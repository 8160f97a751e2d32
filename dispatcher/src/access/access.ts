import { isWellFormed, type Log, sameText, TrunklineError, writeJson } from '@trunkline/proto/internal';
import type { AccessValues } from '../options/tables/access.js';
import { AuthenticationError, quoted } from './authentication-error.js';
import { forEndUsers } from './end-user-roles.js';
import { AccessRole, FULL_ROLE, type RoleDefinition } from './role.js';
import { isOperator, unlistedLesserRoles } from './role-comparison.js';
import { RoleTable } from './role-table.js';

export type TokenDefinition = AccessValues['tokens'][number];
export type KeyDefinition = AccessValues['keys'][number];
export type UserDefinition = AccessValues['users'][number];

/** The source of an identity provider's signing keys. */
export interface KeyProviderDefinition {
  /** The URL of the JWKS, or the issuer's URL if `discovery` is true. */
  readonly url: string;
  readonly discovery: boolean;
  /** Whether keys may come from another machine without TLS. */
  readonly privateNetwork: boolean;
  /** Interval between downloads, in milliseconds. */
  readonly refresh: number;
  /** Minimum interval between the downloads that unknown keys trigger, in milliseconds. */
  readonly cooldown: number;
}

/** Trusted signing keys and required claims for JSON Web Tokens. */
export interface JwtDefinition {
  readonly algorithms: readonly string[];
  /** Contents of the public keys file, in JWKS or PEM format. Empty if there is no such file. */
  readonly keys: string;
  /** The shared secrets for HS256. */
  readonly secret?: readonly string[];
  readonly provider?: KeyProviderDefinition;
  readonly issuer?: string | undefined;
  readonly audience?: string | undefined;
  /** Name or dotted path of the claim that contains the client's roles. */
  readonly role: string;
  /** Name or dotted path of the claim that names the user. Default: `sub`, if it is a string. */
  readonly user?: string | undefined;
  /** Role of a token that names none of `roles`. If undefined, such a token is rejected. */
  readonly defaultRole?: string | undefined;
  /** Allowed clock skew between the token issuer and the dispatcher, in milliseconds. */
  readonly clockTolerance?: number;
  /** The roles that a token can claim. */
  readonly roles: readonly string[];
  /** Maximum lifetime of a token, in milliseconds. If undefined, a token needs no `exp` claim. */
  readonly maxLifetime?: number | undefined;
}

export interface AccessDefinition {
  readonly roles: readonly RoleDefinition[];
  readonly tokens: readonly TokenDefinition[];
  readonly users?: readonly UserDefinition[];
  readonly keys?: readonly KeyDefinition[];
  readonly jwt: JwtDefinition | undefined;
  /** Common names of client certificates and the roles they grant. */
  readonly certificates?: readonly { readonly name: string; readonly role: string }[];
  /** Role of clients that present no token. If undefined, such clients are rejected. */
  readonly anonymous: string | undefined;
}

/** The claims of a verified JSON Web Token. */
export interface Claims {
  /** Display name, taken from `sub` or the configured claim. */
  readonly name: string;
  /** The role name or names in the token. Names that the JWT settings do not list are ignored. */
  readonly role: string | readonly string[];
  /** Expiry time in milliseconds since the Unix epoch, or undefined if the token does not expire. */
  readonly expires: number | undefined;
  /** Returns all claims, for the expressions of roles. Without this function, the only claim is `sub`. */
  readonly readAll?: () => unknown;
}

/** A public key presented by a client, with proof that the client has the matching secret key. */
export interface PresentedKey {
  readonly key: Uint8Array;
  readonly proof: Uint8Array;
  readonly nonce: Uint8Array;
}

/** Receives the results of refreshing an identity provider's signing keys. */
export interface KeyWatcher {
  readonly log: Log;
  keysWithdrawn(): void;
}

/** Cryptographic operations, injected so that the core does not depend on Node.js or libraries. */
export interface CredentialTools {
  /** Returns the SHA-256 hash as 64 lowercase hexadecimal digits. */
  sha256(text: string): string;
  /** Encodes a public key in Z85, the format used in the configuration. */
  keyText(key: Uint8Array): string;
  /** Verifies that the client has the secret key that matches the presented public key. */
  hasKey(shown: PresentedKey): boolean;
  /** Verifies the signature, validity period, issuer and audience of a JWT. Rejects if the token is invalid. */
  verify(token: string, definition: JwtDefinition): Promise<Claims>;
  /** Compares a password with a `passwordHash`. Rejects if too many checks are waiting. */
  matchesPassword?(password: string, hash: string, address: string): Promise<boolean>;
  /** Called at startup and at every reload. Starts fetching the signing keys if they come from an identity provider. */
  configure?(access: AccessDefinition | undefined, watcher: KeyWatcher): void;
  /** Stops the background work that `configure` has started. */
  close?(): void;
}

/** The authenticated identity and role of a client. */
export interface Principal {
  /** True if rate limits do not apply. */
  readonly unlimited?: boolean;
  /** True if the credentials are valid only for an AMQP client on this machine. */
  readonly localOnly?: boolean;
  /** Name of the token, key, certificate or JWT subject. Empty for an anonymous client. */
  readonly name: string;
  /** The union of the client's roles. */
  readonly role: AccessRole;
  /** The role names in a JWT, including those that the configuration does not define yet. */
  readonly claimedRoles?: readonly string[];
  /** Returns the claims of a JWT. */
  readonly readClaims?: () => unknown;
  /** Identifies the user of a JWT whose name does not. */
  readonly claimsHash?: string | undefined;
  /** Authentication method, which determines how the client is checked again after a reload. */
  readonly by: 'nothing' | 'text' | 'hash' | 'signature' | 'key' | 'certificate' | 'password';
  /** The token, hash or public key with which the client is checked again. Never show or log this value. */
  readonly proof: string;
  /** Expiry time in milliseconds since the Unix epoch, or undefined if the credentials do not expire. */
  readonly expires: number | undefined;
}

/**
 * Maximum token length, in characters. Longer tokens are rejected without being examined. As an HTTP Basic password, a
 * token of this length still fits in the 32 KiB of request headers.
 * @commonLimit Token or password | {count} characters | The login fails.
 */
const MAX_TOKEN = 20 * 1024;
/**
 * Length to which the name in a JWT is cut, in characters.
 * @limit Name in a JWT, for a per-user service | {count MAX_JWT_NAME - 1} characters | `FORBIDDEN`
 */
export const MAX_JWT_NAME = 256;
/** The claims that differ between two tokens with otherwise equal contents. */
const PER_TOKEN_CLAIMS = ['exp', 'iat', 'nbf', 'jti'];
/** Matches a loopback address, as a socket reports it. */
const LOOPBACK = /^((::ffff:)?127\.[\d.]+|::1)$/;
/** Matches a JWT: three base64url parts, of which the first decodes to text starting with `{"`. */
export const JWT_PATTERN = /^eyJ[\w-]*\.[\w-]+\.[\w-]+$/;

export const ANYBODY: Principal = { name: '', role: FULL_ROLE, by: 'nothing', proof: '', expires: undefined };
/** Clients whose credentials an open dispatcher has ignored. They may give more than the anonymous role later. */
const UNCHECKED_TOKEN: Principal = { ...ANYBODY };
const UNCHECKED_KEY: Principal = { ...ANYBODY };
const PLAIN_TOKEN_HOLDER: Principal = { name: '', role: FULL_ROLE, by: 'text', proof: '', expires: undefined };

/** Whether a client was admitted only because the dispatcher has no configured credentials. */
export const isUnchecked = ({ by, role }: Principal): boolean => by === 'nothing' && role === FULL_ROLE;

/** The identity given to other cluster nodes. It has full access, because each node authorizes its own subscribers. */
export const NODE: Principal = { ...PLAIN_TOKEN_HOLDER, unlimited: true };

/**
 * Maps credentials to principals and roles for all listeners. If neither `access` nor `tokens` is configured, every
 * client is admitted with the full role, and `admin/caller.ts` decides who gets its admin rights.
 */
export class Access {
  private readonly roles: RoleTable;
  /** The same roles as they apply to JWTs with and without a user's name. */
  private readonly jwtRoles: Readonly<Record<'named' | 'unnamed', RoleTable>>;
  private readonly lesserRoles: readonly RoleDefinition[];
  /** The named tokens by hash. AMQP users who have the same password share a hash. */
  private readonly hashes = new Map<string, TokenDefinition[]>();
  private readonly users: ReadonlyMap<string, UserDefinition>;
  private readonly keys: ReadonlyMap<string, KeyDefinition>;
  private readonly anonymous: Principal | undefined = undefined;

  constructor(
    private readonly definition: AccessDefinition | undefined,
    private readonly plainTokens: readonly string[],
    private readonly tools: CredentialTools | undefined,
    private readonly adminToken?: string,
  ) {
    const roles = definition?.roles ?? [];
    const tableFor = (isNamed: boolean) => new RoleTable(roles.map((role) => forEndUsers(role, isNamed)));
    this.roles = new RoleTable(roles);
    this.jwtRoles = { named: tableFor(true), unnamed: tableFor(false) };
    this.lesserRoles = definition === undefined ? [] : unlistedLesserRoles(definition);
    for (const token of definition?.tokens ?? []) {
      if (this.hashes.get(token.sha256)?.push(token) === undefined) this.hashes.set(token.sha256, [token]);
    }
    this.users = new Map(definition?.users?.map((user) => [user.name, user]));
    this.keys = new Map(definition?.keys?.map((known) => [known.key, known]));
    const granted = roles.find(({ name }) => name === definition?.anonymous);
    const role =
      granted && new AccessRole({ ...forEndUsers(granted, false), isAnonymous: true }).withClaims(() => ({}));
    this.anonymous = role && { name: '', role, by: 'nothing', proof: '', expires: undefined };
  }

  /** Whether authentication is disabled, so that every client is admitted. */
  get open(): boolean {
    return this.definition === undefined && this.plainTokens.length === 0;
  }

  /**
   * Authenticates a token, which is empty if the client presented none. Only JWT verification is asynchronous.
   * @param shown The client's public key, used only if there is no token.
   */
  identify(token: string, shown?: PresentedKey): Principal | TrunklineError | Promise<Principal | TrunklineError> {
    if (this.isAdminToken(token)) return { ...PLAIN_TOKEN_HOLDER, proof: token };
    if (this.open) return token !== '' ? UNCHECKED_TOKEN : shown !== undefined ? UNCHECKED_KEY : ANYBODY;
    if (token === '')
      return (
        (shown && this.findKey(shown)) ??
        this.anonymous ??
        rejected('the client presented no token, and "access.anonymous" is not set')
      );
    if (token.length > MAX_TOKEN) return tooLong(token);
    if (this.isShared(token)) return { ...PLAIN_TOKEN_HOLDER, proof: token };
    const [known, other] = this.namedTokens(token);
    if (other !== undefined)
      return rejected('several entries in "access.tokens" have this token, so it needs a user name');
    if (known !== undefined) return this.principal(known, 'hash', known.sha256);
    if (!JWT_PATTERN.test(token)) return rejected('the token is not in the configuration, and is not a signed JWT');
    const { jwt } = this.definition ?? {};
    return jwt === undefined ? rejected('the token is a JWT, but "access.jwt" is not set') : this.verify(token, jwt);
  }

  /**
   * Authenticates an entry of `access.users` or `access.tokens` by name and password. Returns undefined if neither
   * applies, in which case the password may still be a shared token or a JWT.
   * @param address The client's IP address.
   */
  async identifyUser(name: string, password: string, address: string): Promise<Principal | TrunklineError | undefined> {
    if (password.length > MAX_TOKEN) return tooLong(password);
    const token = this.namedTokens(password).find((each) => each.name === name);
    if (token !== undefined) return this.principal(token, 'hash', token.sha256);
    const user = this.users.get(name);
    if (user === undefined || (this.definition?.jwt !== undefined && JWT_PATTERN.test(password))) return undefined;
    if (user.localOnly === true && !LOOPBACK.test(address)) {
      return rejected('the user has "localOnly", and the client is not on a loopback address');
    }
    try {
      const matches = await this.tools!.matchesPassword?.(password, user.passwordHash, address);
      return matches === true ? this.principalOfUser(user) : rejected('the password is wrong');
    } catch (error) {
      return asRejection(error);
    }
  }

  private principalOfUser(user: UserDefinition): Principal | TrunklineError {
    const found = this.principal(user, 'password', user.passwordHash);
    return found instanceof TrunklineError ? found : { ...found, localOnly: user.localOnly ?? false };
  }

  private namedTokens(token: string): readonly TokenDefinition[] {
    return this.hashes.size === 0 ? [] : (this.hashes.get(this.tools!.sha256(token)) ?? []);
  }

  private isAdminToken(token: string): boolean {
    return this.open && this.adminToken !== undefined && sameText(token, this.adminToken);
  }

  private isShared(token: string): boolean {
    return this.plainTokens.some((text) => sameText(token, text));
  }

  /** Authenticates a public key. Returns undefined if the key is not listed in `access.keys`. */
  private findKey(shown: PresentedKey): Principal | TrunklineError | undefined {
    const known = this.keys.size === 0 ? undefined : this.keys.get(this.tools!.keyText(shown.key));
    if (known === undefined) return undefined;
    return this.tools!.hasKey(shown)
      ? this.principal(known, 'key', known.key)
      : rejected('the client did not prove that it owns its key');
  }

  /** Authenticates a client by the common name of its certificate, which TLS has already verified. */
  identifyCertificate(name: string): Principal | TrunklineError {
    if (this.open) return { ...ANYBODY, name, by: 'certificate' };
    const role = this.roleOfCertificate(name);
    if (role === undefined) return rejected(`the common name ${quoted(name)} is not in "access.certificates"`);
    return { name, role, by: 'certificate', proof: '', expires: undefined };
  }

  private roleOfCertificate(name: string): AccessRole | undefined {
    return this.roles.find(
      [this.definition?.certificates?.find((one) => one.name === name)?.role ?? ''],
      subject(name),
    );
  }

  private async verify(token: string, jwt: JwtDefinition): Promise<Principal | TrunklineError> {
    try {
      const {
        name,
        role: claimed,
        expires,
        readAll: readClaims = subject(name),
      } = await this.tools!.verify(token, jwt);
      const roles = [claimed].flat();
      const role = this.roleOfToken(jwt, name, roles, readClaims);
      if (role === undefined) return rejected(this.whyNoRole(roles));
      const claimsHash = this.claimsHashOf(name, readClaims);
      return { name, role, claimedRoles: roles, readClaims, claimsHash, by: 'signature', proof: token, expires };
    } catch (error) {
      return asRejection(error);
    }
  }

  /** Without a complete name, any lasting claim may be the one that distinguishes two users. */
  private claimsHashOf(name: string, readClaims: () => unknown): string | undefined {
    if (name !== '' && name.length < MAX_JWT_NAME && isWellFormed(name)) return undefined;
    const claims = Object.entries(readClaims() as object)
      .filter(([claim]) => !PER_TOKEN_CLAIMS.includes(claim))
      .sort(([a], [b]) => (a < b ? -1 : 1));
    return this.tools!.sha256(writeJson(claims)!).slice(0, 32);
  }

  private roleOfToken(
    { defaultRole = '', roles: listed }: JwtDefinition,
    user: string,
    claimed: readonly string[],
    readClaims: (() => unknown) | undefined,
  ): AccessRole | undefined {
    const allowed = claimed.filter((name) => name === defaultRole || listed.includes(name));
    const table = this.jwtRoles[user === '' ? 'unnamed' : 'named'];
    const role = table.find(allowed, readClaims);
    if (role !== undefined || this.lesserRoleOf(claimed) !== undefined) return role;
    return table.find([defaultRole], readClaims);
  }

  /** Returns a claimed role if the default role would promote the token beyond each defined role that it claims. */
  private lesserRoleOf(claimed: readonly string[]): RoleDefinition | undefined {
    const defined = this.definition!.roles.filter(({ name }) => claimed.includes(name));
    return defined.every((role) => this.lesserRoles.includes(role)) ? defined[0] : undefined;
  }

  private whyNoRole(claimed: readonly string[]): string {
    const lesser = this.lesserRoleOf(claimed);
    if (lesser === undefined)
      return `none of the token's roles ${quoted(claimed)} is in "access.jwt.roles", and "access.jwt.defaultRole" is not set`;
    const name = quoted(lesser.name);
    const remedy = isOperator(lesser)
      ? 'rename that role if the claim belongs to your application'
      : `add ${name} to "access.jwt.roles", or rename that role if the claim means something else`;
    return `the token claims the role ${name}, which is not listed, and "access.jwt.defaultRole" would allow more; ${remedy}`;
  }

  private principal(
    { name, role }: { readonly name: string; readonly role: string },
    by: Principal['by'],
    proof: string,
  ): Principal | TrunklineError {
    const found = this.roles.find([role], subject(name));
    return found === undefined
      ? rejected(`the role ${quoted(role)} is not defined`)
      : { name, role: found, by, proof, expires: undefined };
  }

  /**
   * Checks an authenticated client against this configuration, and returns its current principal. Returns undefined if
   * the client must authenticate again. The signature and claims of a JWT are not verified again.
   */
  recheck(principal: Principal): Principal | undefined {
    const { by, proof, name, claimedRoles = [], readClaims } = principal;
    if (principal === NODE) return principal;
    if (by === 'text') return this.open || this.isShared(proof) ? principal : undefined;
    if (principal === UNCHECKED_TOKEN || principal === UNCHECKED_KEY) {
      if (this.open) return principal;
      return principal === UNCHECKED_KEY && this.keys.size === 0 ? this.anonymous : undefined;
    }
    if (by === 'nothing') return this.open ? ANYBODY : this.anonymous;
    if (by === 'certificate') return accepted(this.identifyCertificate(name));
    if (by === 'signature') {
      const role = this.definition?.jwt && this.roleOfToken(this.definition.jwt, name, claimedRoles, readClaims);
      return role && { ...principal, role };
    }
    if (by === 'password') {
      const user = this.users.get(name);
      // A client must log in again if `localOnly` has been set, because its address is checked only at login.
      const isValid = user?.passwordHash === proof && (user.localOnly !== true || principal.localOnly === true);
      return isValid ? accepted(this.principalOfUser(user)) : undefined;
    }
    const known = by === 'hash' ? this.hashes.get(proof)?.find((token) => token.name === name) : this.keys.get(proof);
    return known && accepted(this.principal(known, by, proof));
  }

  /** Returns the principal that a client which fails `recheck` gets when it presents the same token again. */
  identifyAgain({ by, proof }: Principal): Principal | undefined {
    if (this.open) return ANYBODY;
    if (by !== 'text' && by !== 'hash') return undefined;
    if (by === 'hash' && this.plainTokens.some((text) => this.tools!.sha256(text) === proof)) return PLAIN_TOKEN_HOLDER;
    const [known, other] = by === 'text' ? this.namedTokens(proof) : (this.hashes.get(proof) ?? []);
    return known && other === undefined ? accepted(this.principal(known, 'hash', known.sha256)) : undefined;
  }
}

/** Returns the claims of a client that has a name but no JWT. */
function subject(name: string): () => unknown {
  return () => ({ sub: name });
}

function accepted(found: Principal | TrunklineError): Principal | undefined {
  return found instanceof TrunklineError ? undefined : found;
}

function rejected(reason: string): TrunklineError {
  return new AuthenticationError(reason);
}

function tooLong({ length }: string): TrunklineError {
  const message = `the token or password has ${length} characters, and the limit is ${MAX_TOKEN}`;
  return new AuthenticationError(message, { message });
}

function asRejection(error: unknown): TrunklineError {
  return error instanceof TrunklineError ? error : rejected(`checking the credentials failed: ${String(error)}`);
}
