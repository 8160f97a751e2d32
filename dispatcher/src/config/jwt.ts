import type { JwtDefinition } from '../access/access.js';
import { isRemoteWithoutTls } from '../access/credentials/key-urls.js';
import { readPublicKeys } from '../access/credentials/public-keys.js';
import { isForBackends } from '../access/end-user-roles.js';
import type { RoleDefinition } from '../access/role.js';
import { covers, isOperator } from '../access/role-comparison.js';
import { asDictionary, asList, type Dictionary } from '../options/json.js';
import { type AccessValues, PUBLIC_KEY_ALGORITHMS } from '../options/tables/access.js';
import type { JsonDocument } from './document.js';
import type { ReferencedFiles } from './referenced-files.js';

/** An HS256 key must be at least as long as the hash (RFC 7518, section 3.2). */
const MIN_SECRET_BYTES = 32;

const at = (key: string) => ['access', 'jwt', key];

/** Validates `access.jwt` beyond its schema. */
export function checkJwt(document: JsonDocument, jwt: Dictionary, files: ReferencedFiles): void {
  const { keysFile, jwksUrl, issuer, secret, algorithms } = jwt;
  checkSecrets(document, jwt);
  if (secret !== undefined && keysFile === undefined && jwksUrl === undefined) {
    const remedy = 'add "jwksUrl", or set "algorithms" to ["HS256"]';
    if (Array.isArray(algorithms) && algorithms.some((name) => name !== 'HS256')) {
      document.report(at('algorithms'), `"secret" verifies only HS256; ${remedy}`);
    } else if (issuer !== undefined && algorithms === undefined) {
      document.warn(at('issuer'), `with "secret", the issuer's public keys are not discovered; ${remedy}`);
    }
    return;
  }
  if (keysFile === undefined && jwksUrl === undefined && issuer === undefined) {
    document.report(
      ['access', 'jwt'],
      'set "issuer" for OpenID Connect discovery, or "jwksUrl", "keysFile" or "secret"',
    );
    return;
  }
  if (jwt.audience === undefined) {
    // The line may be pasted unread, and any value that the tokens lack would reject them all.
    const remedy = `add "audience": false to accept only tokens without an "aud" claim, or set "audience" to your tokens' "aud"`;
    document.report(['access', 'jwt'], `these keys may also sign the tokens of other applications; ${remedy}`);
  }
  if (keysFile === undefined) {
    checkUrl(document, jwt, jwksUrl === undefined ? 'issuer' : 'jwksUrl');
    if (issuer === undefined) {
      const remedy = `add "issuer": "https://id.example.com", with the value of your tokens' "iss" claim`;
      document.report(at('jwksUrl'), `these keys may also sign the tokens of other tenants; ${remedy}`);
    }
    return;
  }
  for (const key of ['jwksUrl', 'jwksRefresh', 'jwksCooldown', 'privateNetwork']) {
    if (jwt[key] !== undefined) document.report(at(key), 'cannot be combined with "keysFile"');
  }
  files.check(at('keysFile'), keysFile, readPublicKeys);
}

/**
 * Requires `roles` wherever the other settings have no effect without the roles that tokens claim. That `defaultRole`
 * promotes no token does not depend on this check: see `Access`.
 */
export function checkClaimedRoles(document: JsonDocument, access: Dictionary, roles: readonly RoleDefinition[]): void {
  const { roles: listed, role, defaultRole } = asDictionary(access.jwt);
  if (listed !== undefined && (defaultRole !== undefined || asList(listed).length > 0)) return;
  const credentials = [access.tokens, access.users, access.keys, access.certificates].flatMap(asList);
  const given = new Set([defaultRole, ...credentials.map((entry) => asDictionary(entry).role)]);
  const unused = roles.filter(({ name }) => !given.has(name));
  const fallback = roles.find(({ name }) => name === defaultRole);
  const isLesser = (each: RoleDefinition) =>
    fallback !== undefined && !covers(each, fallback) && (!isForBackends(each) || covers(fallback, each));
  // The line may be pasted unread, so it never suggests an operator's role.
  const suggested = roles.filter((each) => !isOperator(each) && (unused.includes(each) || isLesser(each)));
  const names = suggested.length > 0 ? suggested.map(({ name }) => JSON.stringify(name)) : ['"ROLE"'];
  const remedy = `list the roles that tokens may claim, as in "roles": [${names.join(', ')}]`;
  const known = document.problems.length;
  if (role !== undefined && listed === undefined)
    document.report(at('role'), `this claim grants only the roles in "roles"; ${remedy}`);
  else if (defaultRole === undefined)
    document.report(['access', 'jwt'], `no token would get a role; ${remedy}, or set "defaultRole"`);
  else if (unused.length > 0) {
    const effect = `a JWT that claims the role ${JSON.stringify(unused[0]!.name)} would not get it`;
    document.report(['access', 'jwt'], `${effect}; ${remedy}, or write "roles": []`);
  }
  if (document.problems.length > known) {
    const claimable = suggested.map(({ name }) => name);
    document.noteRemedy(asDictionary(access.jwt), 'roles', claimable);
  }
}

function checkSecrets(document: JsonDocument, { secret, algorithms }: Dictionary): void {
  if (Array.isArray(algorithms) && algorithms.includes('HS256') !== (secret !== undefined)) {
    document.report(at('algorithms'), secret === undefined ? 'HS256 requires "secret"' : '"secret" requires HS256');
  }
  const remedy = 'generate a secret with "openssl rand -hex 32"';
  for (const [index, text] of [secret].flat().entries()) {
    if (typeof text !== 'string' || text === '') continue;
    const path = Array.isArray(secret) ? [...at('secret'), index] : at('secret');
    if (Buffer.byteLength(text) < MIN_SECRET_BYTES) {
      document.report(path, `must be at least ${MIN_SECRET_BYTES} bytes long; ${remedy}`);
    } else if (isPublicKey(text)) {
      document.report(path, `is a public key, with which anyone could sign tokens; use "keysFile", or ${remedy}`);
    }
  }
}

function isPublicKey(text: string): boolean {
  try {
    return readPublicKeys(text).length > 0;
  } catch {
    return false;
  }
}

function checkUrl(document: JsonDocument, jwt: Dictionary, key: 'jwksUrl' | 'issuer'): void {
  const value = jwt[key];
  if (typeof value !== 'string' || value === '') return;
  const url = URL.canParse(value) ? new URL(value) : undefined;
  if (url?.protocol !== 'https:' && url?.protocol !== 'http:') {
    const otherwise = key === 'issuer' ? ' for OpenID Connect discovery; otherwise add "jwksUrl" or "keysFile"' : '';
    document.report(at(key), `must be an https URL${otherwise}`);
  } else if (url.username !== '' || url.password !== '') {
    document.report(at(key), 'the URL must not contain a user name or password');
  } else if (isRemoteWithoutTls(url) && jwt.privateNetwork !== true) {
    const remedy = 'use https, or add "privateNetwork": true if only trusted hosts are on that path';
    document.report(
      at(key),
      `without TLS, anyone on the network path can replace the keys and forge tokens; ${remedy}`,
    );
  }
}

export function buildJwt(values: NonNullable<AccessValues['jwt']>): JwtDefinition {
  const { algorithms: listed, secret, ...others } = values;
  const { keys, jwksUrl, jwksRefresh: refresh, jwksCooldown: cooldown, privateNetwork = false, ...claims } = others;
  const hasPublicKeys = secret === undefined || keys !== undefined || jwksUrl !== undefined;
  const algorithms = listed ?? [...(hasPublicKeys ? PUBLIC_KEY_ALGORITHMS : []), ...(secret ? ['HS256'] : [])];
  const jwt = { algorithms, keys: keys ?? '', ...claims, ...(secret && { secret }) };
  if (keys !== undefined || !hasPublicKeys) return jwt;
  const url = jwksUrl ?? claims.issuer!;
  return { ...jwt, provider: { url, discovery: jwksUrl === undefined, privateNetwork, refresh, cooldown } };
}
