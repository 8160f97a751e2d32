import { resolve } from 'node:path';
import { TrunklineError } from '@trunkline/proto';
import { curveKeyBytes } from '@trunkline/proto/keys';
import type { AccessDefinition, JwtDefinition, TokenDefinition } from '../access/access.js';
import { readPublicKeys } from '../access/credentials.js';
import {
  type AllowedVirtualHost,
  allCodes,
  joinedCodes,
  type Right,
  type RoleDefinition,
  type Verb,
  verbs,
} from '../access/role.js';
import { FilterCompiler } from '../filters/index.js';
import { Pattern } from '../filters/pattern.js';
import type { CurveDefinition } from '../table/configuration.js';
import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import type { AccessInput, CodesInput, RoleInput } from './input.js';
import { hint, type Path } from './problems.js';
import type { RuleOptions } from './rules.js';
import { maxCode, parseCode } from './units.js';

const dictionary = (value: unknown): Dictionary =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Dictionary) : {};
const list = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

/**
 * Validates the `access` section beyond its schema, and returns the contents of the JWT keys file. Error messages never
 * include the contents of that file.
 */
export function checkAccess(document: JsonDocument, options: RuleOptions, curve: CurveDefinition | undefined): string {
  const root = dictionary(document.value);
  if (root.access === undefined) return '';
  const access = dictionary(root.access);
  const roles = dictionary(access.roles);
  for (const [name, role] of Object.entries(roles)) checkRole(document, ['access', 'roles', name], dictionary(role));
  const checkRoleName = (path: Path, role: unknown) => {
    if (typeof role !== 'string' || role === '' || Object.hasOwn(roles, role)) return;
    document.report(path, `unknown role "${role}"${hint(role, Object.keys(roles))}`);
  };
  checkRoleName(['access', 'anonymous'], access.anonymous);
  checkTokens(document, list(access.tokens), checkRoleName);
  checkKeys(document, list(access.keys), checkRoleName, curve);
  for (const [index, certificate] of list(access.certificates).entries()) {
    checkRoleName(['access', 'certificates', index, 'role'], dictionary(certificate).role);
  }
  return readKeys(document, dictionary(access.jwt).keysFile, options);
}

function checkRole(document: JsonDocument, at: Path, role: Dictionary): void {
  for (const verb of verbs) {
    for (const [index, code] of list(role[verb]).entries()) {
      const range = parseCode(code);
      if (range === undefined) continue;
      const path = [...at, verb, index];
      if (range.to > maxCode) document.report(path, `the highest service code is ${maxCode}`);
      else if (range.from > range.to)
        document.report(path, `the range ends before it starts; did you mean "${range.to}-${range.from}"?`);
    }
  }
  for (const [vhost, allowed] of Object.entries(dictionary(role.amqp))) {
    for (const [right, pattern] of Object.entries(dictionary(allowed))) {
      if (typeof pattern === 'string') checkPattern(document, [...at, 'amqp', vhost, right], pattern);
    }
  }
  if (typeof role.filter !== 'string' || role.filter.trim() === '') return;
  try {
    new FilterCompiler({ onEvaluationError: () => undefined }).acquire(role.filter);
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    document.report([...at, 'filter'], error.message);
  }
}

function checkPattern(document: JsonDocument, at: Path, pattern: string): void {
  try {
    new Pattern(pattern);
  } catch (error) {
    document.report(at, (error as Error).message);
  }
}

function checkTokens(
  document: JsonDocument,
  tokens: readonly unknown[],
  checkRoleName: (path: Path, role: unknown) => void,
): void {
  const seen = new Map<string, Path>();
  for (const [index, token] of tokens.entries()) {
    const at = ['access', 'tokens', index];
    const { sha256, role } = dictionary(token);
    checkRoleName([...at, 'role'], role);
    if (typeof sha256 !== 'string') continue;
    const key = sha256.toLowerCase();
    const other = seen.get(key);
    if (other !== undefined)
      document.report([...at, 'sha256'], `duplicate token; first defined at ${document.placeOf(other)}`);
    else seen.set(key, [...at, 'sha256']);
  }
}

function checkKeys(
  document: JsonDocument,
  keys: readonly unknown[],
  checkRoleName: (path: Path, role: unknown) => void,
  curve: CurveDefinition | undefined,
): void {
  if (keys.length > 0 && !Object.hasOwn(dictionary(document.value), 'curve')) {
    document.report(['access', 'keys'], 'client keys require the "curve" section');
  }
  const seen = new Map<string, Path>();
  for (const [index, entry] of keys.entries()) {
    const { key, role } = dictionary(entry);
    checkRoleName(['access', 'keys', index, 'role'], role);
    if (typeof key !== 'string' || key === '') continue;
    const at = ['access', 'keys', index, 'key'];
    const other = seen.get(key);
    if (curveKeyBytes(key) === undefined) document.report(at, 'must be a public key of 40 characters (Z85)');
    else if (other !== undefined) document.report(at, `duplicate key; first defined at ${document.placeOf(other)}`);
    else if (curve?.allowedKeys?.includes(key) === false) {
      document.warn(at, 'this key cannot connect because it is not listed in "curve.allowedKeysFile"');
    }
    seen.set(key, at);
  }
}

function readKeys(document: JsonDocument, path: unknown, options: RuleOptions): string {
  if (typeof path !== 'string' || path === '') return '';
  const file = resolve(options.baseDirectory, path);
  try {
    if (options.readKeyFile === undefined) throw new Error('key files cannot be read without the readKeyFile option');
    const text = options.readKeyFile(file);
    readPublicKeys(text);
    return text;
  } catch (error) {
    document.report(['access', 'jwt', 'keysFile'], `${file}: ${(error as Error).message}`);
    return '';
  }
}

/** Builds the access definition from validated input and applies the defaults. */
export function buildAccess(input: AccessInput, keys: string): AccessDefinition {
  return {
    roles: Object.entries(input.roles).map(([name, role]) => buildRole(name, role)),
    tokens: (input.tokens ?? []).map(
      ({ name, sha256, role }): TokenDefinition => ({ name, sha256: sha256.toLowerCase(), role }),
    ),
    keys: input.keys ?? [],
    certificates: input.certificates ?? [],
    jwt: input.jwt && buildJwt(input.jwt, keys),
    anonymous: input.anonymous,
  };
}

function buildJwt(
  { algorithms, issuer, audience, role = 'role' }: NonNullable<AccessInput['jwt']>,
  keys: string,
): JwtDefinition {
  return { algorithms, keys, issuer, audience, role };
}

function buildRole(name: string, role: RoleInput): RoleDefinition {
  const codes = Object.fromEntries(verbs.map((verb) => [verb, buildCodes(role[verb])]));
  return {
    name,
    codes: codes as Record<Verb, ReturnType<typeof buildCodes>>,
    admin: (role.admin ?? []) as Right[],
    filter: role.filter?.trim() ?? '',
    amqp: buildVirtualHosts(role.amqp ?? {}),
  };
}

function buildVirtualHosts(given: NonNullable<RoleInput['amqp']>): 'all' | readonly AllowedVirtualHost[] {
  if (given === 'all') return given;
  const everything = { configure: '.*', write: '.*', read: '.*' };
  return Object.entries(given).map(([vhost, allowed]) => {
    const { configure = '', write = '', read = '' } = allowed === 'all' ? everything : allowed;
    return { vhost, configure, write, read };
  });
}

function buildCodes(codes: CodesInput | undefined): RoleDefinition['codes'][Verb] {
  if (codes === 'all') return allCodes();
  return joinedCodes((codes ?? []).flatMap((code) => parseCode(code) ?? []));
}
