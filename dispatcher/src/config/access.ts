import { createHash } from 'node:crypto';
import { TrunklineError } from '@trunkline/proto';
import { curveKeyBytes } from '@trunkline/proto/internal/node';
import type { AccessDefinition } from '../access/access.js';
import { parsePasswordHash } from '../access/credentials/password-hash.js';
import { type AllowedCodes, allCodes, joinedCodes, type Right, type RoleDefinition, verbs } from '../access/role.js';
import { compileRestriction } from '../access/role-expressions.js';
import { ClaimsTemplate, FilterCompiler } from '../filters/index.js';
import { Pattern } from '../filters/pattern.js';
import { hint } from '../options/hint.js';
import { asDictionary, asList, type Dictionary } from '../options/json.js';
import { type AccessValues, type RoleInput, role as roleSection } from '../options/tables/access.js';
import { maxCode, parseCode } from '../options/units.js';
import { codeOptions } from '../routing/plan/permission-changes.js';
import type { JsonDocument } from './document.js';
import { buildJwt, checkClaimedRoles, checkJwt } from './jwt.js';
import { formatPath, type Path } from './problems.js';
import type { ReferencedFiles } from './referenced-files.js';
import { isReserved, type ServiceNames } from './service-names.js';

/**
 * Validates the `access` section beyond its schema. Returns whether the roles can be built.
 * @param allowedKeys The allowlist of the `curve` section.
 */
export function checkAccess(
  document: JsonDocument,
  files: ReferencedFiles,
  names: ServiceNames,
  allowedKeys?: readonly string[],
): boolean {
  const root = asDictionary(document.value);
  if (root.access === undefined) return true;
  const access = asDictionary(root.access);
  const roles = asDictionary(access.roles);
  const idleRules = Object.entries(roles).flatMap(([name, role]) =>
    checkRole(document, ['access', 'roles', name], asDictionary(role), names),
  );
  const areRolesValid = !document.problems.some(({ path }) => path.startsWith(formatPath(['access', 'roles'])));
  for (const at of idleRules) document.report(at, IDLE_RULE);
  const checkRoleName = (path: Path, role: unknown) => {
    if (typeof role !== 'string' || role === '' || Object.hasOwn(roles, role)) return;
    document.report(path, `unknown role "${role}"${hint(role, Object.keys(roles))}`);
  };
  checkRoleName(['access', 'anonymous'], access.anonymous);
  checkTokens(document, asList(access.tokens), checkRoleName);
  checkUsers(document, asList(access.users), checkRoleName);
  checkKeys(document, asList(access.keys), checkRoleName, allowedKeys);
  for (const [index, certificate] of asList(access.certificates).entries()) {
    checkRoleName(['access', 'certificates', index, 'role'], asDictionary(certificate).role);
  }
  const jwt = asDictionary(access.jwt);
  checkRoleName(['access', 'jwt', 'defaultRole'], jwt.defaultRole);
  for (const [index, name] of asList(jwt.roles).entries()) checkRoleName(['access', 'jwt', 'roles', index], name);
  if (jwt !== access.jwt) return areRolesValid;
  checkJwt(document, jwt, files);
  if (!areRolesValid) return false;
  const built = Object.entries(roles).map(([name, role]) =>
    buildRole(name, roleSection.read(role as RoleInput)!, names),
  );
  checkClaimedRoles(document, access, built);
  return true;
}

/** Returns the paths of the role's `restrict` rules that cover no service. They do not keep the role from being built. */
function checkRole(document: JsonDocument, at: Path, role: Dictionary, names: ServiceNames): Path[] {
  const idleRules: Path[] = [];
  for (const option of codeOptions) checkNames(document, [...at, option], role[option], names);
  if (role.adminQueues !== undefined && !asList(role.admin).includes('queues'))
    document.report([...at, 'adminQueues'], 'this option limits the admin permission "queues"; add that to "admin"');
  for (const [vhost, allowed] of Object.entries(asDictionary(role.amqp))) {
    for (const [right, pattern] of Object.entries(asDictionary(allowed))) {
      if (typeof pattern === 'string') checkPattern(document, [...at, 'amqp', vhost, right], pattern);
    }
  }
  for (const [codes, expression] of Object.entries(asDictionary(role.restrict))) {
    const path = [...at, 'restrict', codes];
    const checkCodes = (range: AllowedCodes | undefined) => {
      if (checkRestrictedCodes(document, path, range) && !coversService(document, range!)) idleRules.push(path);
    };
    if (isReserved(codes)) {
      names.checkReserved(path, codes);
      checkCodes(restrictedCodes(codes));
    } else if (names.check(path, codes, RESTRICT_KEY, 'key')) {
      for (const range of names.codesOf(codes)) checkCodes(range);
    }
    if (typeof expression === 'string') checkExpression(document, path, () => compileRestriction(expression));
  }
  const { filter } = role;
  if (typeof filter === 'string')
    checkExpression(document, [...at, 'filter'], () =>
      new FilterCompiler().acquire(new ClaimsTemplate(filter).placeholder),
    );
  return idleRules;
}

function checkNames(document: JsonDocument, at: Path, permission: unknown, names: ServiceNames): void {
  if (permission === 'all') names.checkReserved(at, permission);
  for (const [index, text] of asList(permission).entries()) {
    if (typeof text !== 'string' || text === '') continue;
    const path = [...at, index];
    if (text === 'all')
      document.report(path, 'write "all" in place of the list; a service of that name needs its code');
    else if (isReserved(text)) names.checkReserved(path, text);
    else names.check(path, text, 'use a code, a range, or a name from "services" or a contract');
  }
}

const RESTRICT_KEY = `the key must be a service code from 1 to ${maxCode}, a range such as "2000-2999", the name of a service, or "all"`;

/** Parses a key of `restrict` that is a service code, a range or "all". */
function restrictedCodes(text: string): AllowedCodes | undefined {
  return text === 'all' ? allCodes()[0] : parseCode(/^\d+$/.test(text) ? Number(text) : text);
}

const servicesOf = ({ value }: JsonDocument): Dictionary[] => asList(asDictionary(value).services).map(asDictionary);

/** Returns whether a rule of `restrict` can name these codes. */
function checkRestrictedCodes(document: JsonDocument, at: Path, range: AllowedCodes | undefined): boolean {
  if (range === undefined || range.from > range.to || range.to > maxCode) {
    document.report(at, RESTRICT_KEY);
    return false;
  }
  const isQueue =
    range.from === range.to && servicesOf(document).some(({ code, kind }) => code === range.from && kind === 'queue');
  if (isQueue)
    document.report(at, `${range.from} is a queue, which has no params; use "filter" to restrict its messages`);
  return !isQueue;
}

const IDLE_RULE = `this rule covers no live service, so a service that has moved would be unrestricted; delete the rule, or name the service, as in "restrict": {"NAME": …}`;

function coversService(document: JsonDocument, range: AllowedCodes): boolean {
  const isCovered = ({ code, kind }: Dictionary) => {
    const codes = kind === 'queue' ? undefined : parseCode(code);
    return codes !== undefined && codes.from <= range.to && range.from <= codes.to;
  };
  return range === allCodes()[0] || servicesOf(document).some(isCovered);
}

function checkExpression(document: JsonDocument, at: Path, compile: () => unknown): void {
  try {
    compile();
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    document.report(at, error.message);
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
  const names = new Map<string, Path>();
  const hashes = new Map<string, Path>();
  const unrestricted = asList(asDictionary(document.value).tokens).map((token) =>
    createHash('sha256').update(String(token)).digest('hex'),
  );
  for (const [index, token] of tokens.entries()) {
    const { name, sha256, role } = asDictionary(token);
    checkRoleName(['access', 'tokens', index, 'role'], role);
    if (typeof sha256 !== 'string') continue;
    const at = ['access', 'tokens', index, 'sha256'];
    const hash = sha256.toLowerCase();
    if (unrestricted.includes(hash))
      document.report(
        at,
        'this token is also in "tokens", so it would keep full access; delete it there, or delete this entry',
      );
    const [duplicate, shared] = [names.get(`${hash} ${name}`), hashes.get(hash)];
    if (duplicate !== undefined)
      document.report(at, `duplicate token; first defined at ${document.placeOf(duplicate)}`);
    else if (shared !== undefined) {
      const effect = 'so the token works only as a password with a user name, for AMQP and the management API';
      document.warn(at, `the entry at ${document.placeOf(shared)} has the same token, ${effect}`);
    }
    names.set(`${hash} ${name}`, duplicate ?? at);
    hashes.set(hash, shared ?? at);
  }
}

function checkUsers(
  document: JsonDocument,
  users: readonly unknown[],
  checkRoleName: (path: Path, role: unknown) => void,
): void {
  const seen = new Map<unknown, Path>();
  for (const [index, user] of users.entries()) {
    const at = ['access', 'users', index];
    const { name, passwordHash, role } = asDictionary(user);
    checkRoleName([...at, 'role'], role);
    if (typeof passwordHash === 'string' && parsePasswordHash(passwordHash) === undefined) {
      document.report(
        [...at, 'passwordHash'],
        'must be a hash from "trunkline password", or a "password_hash" of RabbitMQ',
      );
    }
    const other = seen.get(name);
    if (other !== undefined)
      document.report([...at, 'name'], `duplicate user; first defined at ${document.placeOf(other)}`);
    else if (typeof name === 'string') seen.set(name, [...at, 'name']);
  }
}

function checkKeys(
  document: JsonDocument,
  keys: readonly unknown[],
  checkRoleName: (path: Path, role: unknown) => void,
  allowedKeys: readonly string[] | undefined,
): void {
  if (keys.length > 0 && !Object.hasOwn(asDictionary(document.value), 'curve')) {
    document.report(['access', 'keys'], 'client keys require the "curve" section');
  }
  const seen = new Map<string, Path>();
  for (const [index, entry] of keys.entries()) {
    const { key, role } = asDictionary(entry);
    checkRoleName(['access', 'keys', index, 'role'], role);
    if (typeof key !== 'string' || key === '') continue;
    const at = ['access', 'keys', index, 'key'];
    const other = seen.get(key);
    if (curveKeyBytes(key) === undefined) document.report(at, 'must be a public key of 40 characters (Z85)');
    else if (other !== undefined) document.report(at, `duplicate key; first defined at ${document.placeOf(other)}`);
    else if (allowedKeys?.includes(key) === false) {
      document.warn(at, 'this key cannot connect because it is not listed in "curve.allowedKeysFile"');
    }
    seen.set(key, at);
  }
}

/** Cluster nodes of different versions compare a hash of the result as JSON, so the order of the keys must stay. */
export function buildAccess(
  { roles, tokens, users, keys, certificates, jwt, anonymous }: AccessValues,
  names: ServiceNames,
): AccessDefinition {
  const built = Object.entries(roles).map(([name, role]) => buildRole(name, role, names));
  return { roles: built, tokens, users, keys, certificates, jwt: jwt && buildJwt(jwt), anonymous };
}

function buildRole(name: string, role: AccessValues['roles'][string], names: ServiceNames): RoleDefinition {
  const {
    subscribe,
    provide,
    publish,
    consume,
    invalidate,
    filter,
    restrict = {},
    amqp,
    admin,
    adminQueues,
    ...rest
  } = role;
  const codesOf = (permission: typeof subscribe = []) =>
    permission === 'all'
      ? allCodes()
      : joinedCodes(permission.flatMap((each) => (typeof each === 'string' ? names.codesOf(each) : each)));
  const codes = verbs.map((verb) => [verb, codesOf(role[verb])]);
  const restrictions = Object.entries(restrict).flatMap(([key, expression]) =>
    (isReserved(key) ? [restrictedCodes(key)!] : names.codesOf(key)).map((range) => ({ ...range, expression })),
  );
  return {
    name,
    codes: Object.fromEntries(codes),
    admin: (admin ?? []).filter((right) => right !== 'queues' || adminQueues === undefined) as Right[],
    filter,
    ...(restrictions.length > 0 && { restrictions }),
    ...(invalidate && { invalidate: codesOf(invalidate) }),
    ...(adminQueues && { adminQueues: codesOf(adminQueues) }),
    ...rest,
    amqp: amqp === 'all' ? amqp : Object.entries(amqp ?? {}).map(([vhost, allowed]) => ({ vhost, ...allowed })),
    ...(amqp === undefined && admin !== undefined && { managesAllVirtualHosts: true }),
  };
}
