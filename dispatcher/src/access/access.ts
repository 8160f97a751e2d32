import { sameText, TrunklineError } from '@trunkline/proto';
import { type AccessRole, FULL_ROLE, type RoleDefinition } from './role.js';
import { RoleTable } from './role-table.js';

export interface TokenDefinition {
  /** Display name used in the audit log and admin views, which never show the token itself. */
  readonly name: string;
  /** SHA-256 hash of the token, as 64 lowercase hexadecimal digits. */
  readonly sha256: string;
  readonly role: string;
}

/** A client that authenticates with its CURVE public key. */
export interface KeyDefinition {
  readonly name: string;
  /** The public key, Z85-encoded. */
  readonly key: string;
  readonly role: string;
}

/** Trusted signing keys and required claims for JSON Web Tokens. */
export interface JwtDefinition {
  readonly algorithms: readonly string[];
  /** Contents of the public keys file, in JWKS or PEM format. */
  readonly keys: string;
  readonly issuer: string | undefined;
  readonly audience: string | undefined;
  /** Name of the claim that contains the client's role. */
  readonly role: string;
}

export interface AccessDefinition {
  readonly roles: readonly RoleDefinition[];
  readonly tokens: readonly TokenDefinition[];
  readonly keys?: readonly KeyDefinition[];
  readonly jwt: JwtDefinition | undefined;
  /** Common names of client certificates and the roles they grant. */
  readonly certificates?: readonly { readonly name: string; readonly role: string }[];
  /** Role of clients that present no token. If undefined, such clients are rejected. */
  readonly anonymous: string | undefined;
}

/** The claims of a verified JSON Web Token. */
export interface Claims {
  /** Display name, taken from the `sub` claim. */
  readonly name: string;
  /** The role name or names in the token. Names that the configuration does not define are ignored. */
  readonly role: string | readonly string[];
  /** Expiry time in milliseconds since the Unix epoch, or undefined if the token does not expire. */
  readonly expires: number | undefined;
}

/** A public key presented by a client, with proof that the client has the matching secret key. */
export interface PresentedKey {
  readonly key: Uint8Array;
  readonly proof: Uint8Array;
  readonly nonce: Uint8Array;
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
}

/** The authenticated identity and role of a client. */
export interface Principal {
  /** True if rate limits do not apply. */
  readonly unlimited?: boolean;
  /** Name of the token, key, certificate or JWT subject. Empty for an anonymous client. */
  readonly name: string;
  /** The union of the client's roles. */
  readonly role: AccessRole;
  /** The role names in a JWT, including those that the configuration does not define yet. */
  readonly claimedRoles?: readonly string[];
  /** Authentication method, which determines how the client is checked again after a reload. */
  readonly by: 'nothing' | 'text' | 'hash' | 'signature' | 'key' | 'certificate';
  /** The token, token hash or public key with which the client is checked again. Never show or log this value. */
  readonly proof: string;
  /** Expiry time in milliseconds since the Unix epoch, or undefined if the credentials do not expire. */
  readonly expires: number | undefined;
}

/** Maximum token length, in characters. Longer tokens are rejected without being examined. */
const MAX_TOKEN = 8192;
/** Matches a JWT: three base64url parts, of which the first decodes to text starting with `{"`. */
const JWT_PATTERN = /^eyJ[\w-]*\.[\w-]+\.[\w-]+$/;

export const ANYBODY: Principal = { name: '', role: FULL_ROLE, by: 'nothing', proof: '', expires: undefined };
const PLAIN_TOKEN_HOLDER: Principal = { name: '', role: FULL_ROLE, by: 'text', proof: '', expires: undefined };

/** The identity given to other cluster nodes. It has full access, because each node authorizes its own subscribers. */
export const NODE: Principal = { ...PLAIN_TOKEN_HOLDER, unlimited: true };

/**
 * Maps credentials to principals and roles for all listeners. If neither `access` nor `tokens` is configured, every
 * client has full access.
 */
export class Access {
  private readonly roles: RoleTable;
  private readonly hashes: ReadonlyMap<string, TokenDefinition>;
  private readonly keys: ReadonlyMap<string, KeyDefinition>;

  constructor(
    private readonly definition: AccessDefinition | undefined,
    private readonly plainTokens: readonly string[],
    private readonly tools: CredentialTools | undefined,
  ) {
    this.roles = new RoleTable(definition?.roles ?? []);
    this.hashes = new Map(definition?.tokens.map((token) => [token.sha256, token]));
    this.keys = new Map(definition?.keys?.map((known) => [known.key, known]));
  }

  /** Whether authentication is disabled, so that every client has full access. */
  get open(): boolean {
    return this.definition === undefined && this.plainTokens.length === 0;
  }

  /**
   * Authenticates a token, which is empty if the client presented none. Only JWT verification is asynchronous. The
   * returned error reveals only whether the token was rejected or has expired.
   * @param shown The client's public key, used only if there is no token.
   */
  identify(token: string, shown?: PresentedKey): Principal | TrunklineError | Promise<Principal | TrunklineError> {
    if (this.open) return ANYBODY;
    if (token === '') return (shown && this.findKey(shown)) ?? this.anonymous ?? unauthenticated();
    if (token.length > MAX_TOKEN) return unauthenticated();
    if (this.isShared(token)) return { ...PLAIN_TOKEN_HOLDER, proof: token };
    const known = this.hashes.size === 0 ? undefined : this.hashes.get(this.tools!.sha256(token));
    if (known !== undefined) return this.principal(known, 'hash', known.sha256);
    const { jwt } = this.definition ?? {};
    return jwt !== undefined && JWT_PATTERN.test(token) ? this.verify(token, jwt) : unauthenticated();
  }

  private isShared(token: string): boolean {
    return this.plainTokens.some((text) => sameText(token, text));
  }

  /** Authenticates a public key. Returns undefined if the key is not listed in `access.keys`. */
  private findKey(shown: PresentedKey): Principal | TrunklineError | undefined {
    const known = this.keys.size === 0 ? undefined : this.keys.get(this.tools!.keyText(shown.key));
    if (known === undefined) return undefined;
    return this.tools!.hasKey(shown) ? this.principal(known, 'key', known.key) : unauthenticated();
  }

  /** Authenticates a client by the common name of its certificate, which TLS has already verified. */
  identifyCertificate(name: string): Principal | TrunklineError {
    if (this.open) return { ...ANYBODY, name, by: 'certificate' };
    const role = this.roleOfCertificate(name);
    return role === undefined ? unauthenticated() : { name, role, by: 'certificate', proof: '', expires: undefined };
  }

  private roleOfCertificate(name: string): AccessRole | undefined {
    return this.roles.find([this.definition?.certificates?.find((one) => one.name === name)?.role ?? '']);
  }

  private async verify(token: string, jwt: JwtDefinition): Promise<Principal | TrunklineError> {
    try {
      const { name, role: claimed, expires } = await this.tools!.verify(token, jwt);
      const roles = [claimed].flat();
      const role = this.roles.find(roles);
      if (role === undefined) return unauthenticated();
      return { name, role, claimedRoles: roles, by: 'signature', proof: token, expires };
    } catch (error) {
      return error instanceof TrunklineError ? error : unauthenticated();
    }
  }

  private principal(
    { name, role }: { readonly name: string; readonly role: string },
    by: Principal['by'],
    proof: string,
  ): Principal | TrunklineError {
    const found = this.roles.find([role]);
    return found === undefined ? unauthenticated() : { name, role: found, by, proof, expires: undefined };
  }

  private get anonymous(): Principal | undefined {
    const role = this.roles.find([this.definition?.anonymous ?? '']);
    return role && { name: '', role, by: 'nothing', proof: '', expires: undefined };
  }

  /**
   * Checks an authenticated client against this configuration, and returns its current principal. Returns undefined if
   * the client must authenticate again. The signature and claims of a JWT are not verified again.
   */
  recheck(principal: Principal): Principal | undefined {
    const { by, proof, name, claimedRoles = [] } = principal;
    if (principal === NODE) return principal;
    if (by === 'text') return this.open || this.isShared(proof) ? principal : undefined;
    if (by === 'nothing') return this.open ? ANYBODY : this.anonymous;
    if (by === 'certificate') return accepted(this.identifyCertificate(name));
    if (by === 'signature') {
      const role = this.definition?.jwt && this.roles.find(claimedRoles);
      return role && { ...principal, role };
    }
    const known = by === 'hash' ? this.hashes.get(proof) : this.keys.get(proof);
    return known && accepted(this.principal(known, by, proof));
  }
}

function accepted(found: Principal | TrunklineError): Principal | undefined {
  return found instanceof TrunklineError ? undefined : found;
}

function unauthenticated(): TrunklineError {
  return new TrunklineError('UNAUTHENTICATED');
}
