import { NO_TOKEN_SENT, TrunklineError } from '@trunkline/proto/internal';
import type { MistypedClaim } from '../filters/index.js';
import { Pattern } from '../filters/pattern.js';
import { originCodeOf } from '../options/dead-letter-codes.js';
import { type AccessValues, rights } from '../options/tables/access.js';
import { type Restriction, RoleExpressions, type StreamRequest } from './role-expressions.js';

/** Permissions that apply to service codes. */
export const verbs = ['subscribe', 'provide', 'publish', 'consume'] as const;
export type Verb = (typeof verbs)[number];

export type Right = (typeof rights)[number];

/** Permission on a queue or exchange: `configure` to declare and delete, `write` to publish, and `read` to consume. */
export type VirtualHostRight = 'configure' | 'write' | 'read';

export interface AllowedCodes {
  readonly from: number;
  readonly to: number;
}

/**
 * Permissions of a role in an AMQP virtual host, as regular expressions matched against exchange and queue names. An
 * empty expression allows nothing.
 */
export interface AllowedVirtualHost {
  readonly vhost: string;
  readonly configure: string;
  readonly write: string;
  readonly read: string;
}

/** Limits per user, or per address for clients without a name. */
export type RoleLimitName = keyof RoleLimits;
type RoleLimits = NonNullable<AccessValues['roles'][string]['limits']>;

/** The value of a limit, and the name of the role that sets it. */
export interface RoleLimit {
  readonly max: number;
  readonly role: string;
}

export interface RoleDefinition {
  readonly name: string;
  /** Allowed service codes per permission, as sorted, non-overlapping ranges. */
  readonly codes: Readonly<Record<Verb, readonly AllowedCodes[]>>;
  readonly admin: readonly Right[];
  /** The service codes that the role may invalidate without the permission `reload`. */
  readonly invalidate?: readonly AllowedCodes[];
  /** The queues that the role may manage. `admin` then lacks `queues`, so that every other check refuses it. */
  readonly adminQueues?: readonly AllowedCodes[];
  /**
   * Filter expression that every message must pass, in addition to the subscriber's own filter. Empty if the role has
   * no filter.
   */
  readonly filter: string;
  /** Conditions on the params of subscriptions. */
  readonly restrictions?: readonly Restriction[];
  readonly limits?: RoleLimits | undefined;
  /** Set on an end users' role without any permission: `limits` without the defaults. */
  readonly statedLimits?: RoleLimits;
  /** The delivery groups and consumer groups that the role may join. A trailing `*` matches any rest of a name. */
  readonly groups?: readonly string[] | undefined;
  /** Set on the role of clients without credentials, so that a refusal mentions the missing token. */
  readonly isAnonymous?: boolean;
  /** AMQP virtual hosts that the role may access. If undefined, the role has no AMQP access. */
  readonly amqp?: 'all' | readonly AllowedVirtualHost[];
  /** Set for an operator role that has no `amqp` setting. Its admin permissions apply to every virtual host. */
  readonly managesAllVirtualHosts?: boolean;
}

const MAX_CODE = 0xffff_ffff;
const ALL_CODES: readonly AllowedCodes[] = [{ from: 1, to: MAX_CODE }];

const hasCode = (ranges: readonly AllowedCodes[] = [], code: number): boolean =>
  ranges.some(({ from, to }) => from <= code && code <= to);

export const NO_CODES = { subscribe: [], provide: [], publish: [], consume: [] };

export function grantsNothing({ codes, admin, invalidate = [], adminQueues = [], amqp = [] }: RoleDefinition): boolean {
  return [...Object.values(codes), admin, invalidate, adminQueues, amqp].every(({ length }) => length === 0);
}

/**
 * The permissions of one role, or the union of several roles. They are checked once per request or per batch of
 * messages.
 */
export class AccessRole {
  /** Whether any of the single roles limits a count per user. */
  readonly hasLimits: boolean;
  private patterns: Map<string, Pattern> | undefined = undefined;
  /** The single roles that make up this role. */
  private readonly parts: readonly AccessRole[];
  private text: string | undefined = undefined;
  private compiled: RoleExpressions | undefined = undefined;
  /** The claims of the one client for which `withClaims` has made this role. */
  private claims: unknown = undefined;

  constructor(
    readonly definition: RoleDefinition,
    parts?: readonly AccessRole[],
  ) {
    this.parts = parts ?? [this];
    this.hasLimits = this.parts.some(({ definition }) =>
      Object.keys(definition.limits ?? {}).some((name) => name !== 'maxMessage'),
    );
  }

  private get expressions(): RoleExpressions {
    this.compiled ??= new RoleExpressions(this.definition.filter, this.definition.restrictions ?? []);
    return this.compiled;
  }

  /**
   * Returns the role of one client, in which expressions refer to that client's claims.
   * @param readClaims Called only if an expression of the role uses claims.
   */
  withClaims(readClaims: () => unknown): AccessRole {
    if (!this.parts.some(({ expressions }) => expressions.usesClaims)) return this;
    const claims = readClaims();
    const parts = this.parts.map(({ definition, expressions }) => {
      const part = new AccessRole({ ...definition, filter: expressions.filter.bind(claims) });
      part.compiled = expressions;
      part.claims = claims;
      return part;
    });
    const role = parts.length === 1 ? parts[0]! : new AccessRole(this.definition, parts);
    role.patterns = this.patterns ??= new Map();
    return role;
  }

  /** Returns the client's claims that are missing, or have another type than an expression of the role needs. */
  findMistypedClaims(request?: StreamRequest): (MistypedClaim & { readonly role: string })[] {
    return this.parts.flatMap(({ name, expressions, claims }) =>
      claims === undefined ? [] : expressions.findMistyped(claims, request).map((found) => ({ role: name, ...found })),
    );
  }

  /** Returns a role that allows everything that at least one of the given single roles allows. */
  static unite(parts: readonly AccessRole[]): AccessRole {
    const all = parts.map(({ definition }) => definition);
    const codes = verbs.map((verb) => [verb, joinedCodes(all.flatMap((role) => role.codes[verb]))]);
    const hosts = all.flatMap(({ amqp = [] }) => (amqp === 'all' ? [] : amqp));
    const definition: RoleDefinition = {
      name: all.map(({ name }) => name).join(', '),
      codes: Object.fromEntries(codes),
      admin: rights.filter((right) => parts.some((role) => role.may(right))),
      filter: '',
      amqp: all.some(({ amqp }) => amqp === 'all') ? 'all' : hosts,
    };
    return new AccessRole(definition, parts);
  }

  /** Name of the role. The names of united roles are separated by commas. */
  get name(): string {
    return this.definition.name;
  }

  /**
   * Returns a FORBIDDEN error for a client with this role.
   * @param what Continues the sentence that starts with the role's name, as in "may not use 1001".
   */
  refusal(what: string): TrunklineError {
    const reason = this.definition.isAnonymous === true ? `${NO_TOKEN_SENT}, and ` : '';
    return new TrunklineError('FORBIDDEN', `${reason}the role "${this.name}" ${what}`);
  }

  /** Whether both roles have the same definition, and the same values for the claims that they use. */
  equals(other: AccessRole): boolean {
    return this === other || this.asText() === other.asText();
  }

  private asText(): string {
    this.text ??= JSON.stringify(
      this.parts.map((part) => [part.definition, part.expressions.fingerprint(part.claims)]),
    );
    return this.text;
  }

  /** Returns the code ranges for which the role has a permission. */
  codes(verb: Verb): readonly AllowedCodes[] {
    return this.definition.codes[verb];
  }

  /**
   * Whether the role may subscribe to a stream.
   * @param params The stream's encoded params, with one character per byte.
   * @param group The delivery group that the subscription joins, if any.
   */
  allowsStream(code: number, params: string, group?: string): boolean {
    if (this.parts.length > 1) return this.parts.some((role) => role.allowsStream(code, params, group));
    if (!this.allows('subscribe', code)) return false;
    const { restrictions } = this.definition;
    if (group !== undefined && !this.allowsGroup(group)) return false;
    return restrictions === undefined || this.expressions.allows(code, params, this.claims);
  }

  /** Whether the role may post to a stream of a pushed service. */
  allowsPush(code: number, params: string): boolean {
    return this.parts.some(
      (role) => role.allows('provide', code) && role.expressions.allows(code, params, role.claims),
    );
  }

  /** Whether the role may consume from a queue, in a named group or else in a private one. */
  allowsQueue(code: number, group: string | undefined): boolean {
    return this.parts.some((role) => role.allows('consume', code) && (group === undefined || role.allowsGroup(group)));
  }

  private allowsGroup(group: string): boolean {
    const matches = (name: string) => (name.endsWith('*') ? group.startsWith(name.slice(0, -1)) : name === group);
    return this.definition.groups?.some(matches) ?? true;
  }

  /** Returns the single roles that allow a subscription or a queue consumer. */
  granting(verb: 'subscribe' | 'consume', code: number, params: string, group?: string): readonly AccessRole[] {
    return this.parts.filter((role) =>
      verb === 'subscribe' ? role.allowsStream(code, params, group) : role.allowsQueue(code, group),
    );
  }

  /**
   * Returns the filter that messages of a stream or queue must pass, or an empty string if the role may see all
   * messages.
   */
  filterFor(verb: 'subscribe' | 'consume', code: number, params = '', group?: string): string {
    if (this.parts.length === 1) return this.definition.filter;
    return this.filterOf(this.granting(verb, code, params, group));
  }

  /**
   * Returns the highest value that the given single roles set for a limit, or undefined if one of them sets none. Beside
   * a role with permissions, a role without any counts only with the limits that it states.
   */
  limit(name: RoleLimitName, roles = this.parts): RoleLimit | undefined {
    let highest: RoleLimit | undefined;
    const hasPermissions = roles.some(({ definition }) => definition.statedLimits === undefined);
    for (const { definition } of roles) {
      const stated = hasPermissions ? definition.statedLimits : undefined;
      const max = (stated ?? definition.limits)?.[name];
      if (max === undefined && stated !== undefined) continue;
      if (max === undefined) return undefined;
      if (highest === undefined || max > highest.max) highest = { max, role: definition.name };
    }
    return highest;
  }

  /** Returns the maximum size of a message from the client, given the size that applies to every role. */
  maxMessage(usual: number): number {
    return Math.min(usual, this.limit('maxMessage')?.max ?? usual);
  }

  /** Returns the lowest value that any of the single roles sets for a limit, or Infinity. */
  lowestLimit(name: RoleLimitName): number {
    return Math.min(...this.parts.map(({ definition }) => definition.limits?.[name] ?? Number.POSITIVE_INFINITY));
  }

  /** The filter that limits the messages that admin actions on queues may touch, or an empty string. */
  get adminFilter(): string {
    return this.filterWith('queues');
  }

  /** Returns the filter of the roles that grant a permission, or an empty string. */
  filterWith(right: Right): string {
    return this.filterOf(this.parts.filter((role) => role.may(right)));
  }

  /** Returns the role with which to run an admin view or action that needs the given permission. */
  asOperator(right: Right): AccessRole {
    const isUnlimited = this.parts.some((role) => role.definition.managesAllVirtualHosts === true && role.may(right));
    return isUnlimited ? new AccessRole({ ...this.definition, amqp: 'all' }, this.parts) : this;
  }

  /** The queues that the role may manage without having the permission `queues` for all. */
  get listedQueues(): AllowedCodes[] {
    return joinedCodes(this.parts.flatMap(({ definition }) => definition.adminQueues ?? []));
  }

  /**
   * Returns the role with which to run an admin action on a queue, if only `adminQueues` permits that. The result has the
   * permission `queues`, so the action must check every other queue that it affects with `mayAffect`.
   */
  forListedQueue(code: number): AccessRole | undefined {
    const granting = this.parts.filter(({ definition }) => hasCode(definition.adminQueues, originCodeOf(code)));
    if (granting.length === 0 || this.may('queues')) return undefined;
    return new AccessRole({
      ...this.definition,
      admin: ['queues'],
      adminQueues: joinedCodes(granting.flatMap(({ definition }) => definition.adminQueues!)),
      filter: this.filterOf(granting),
      managesAllVirtualHosts: granting.some(({ definition }) => definition.managesAllVirtualHosts),
    });
  }

  /** Whether an admin action that runs with this role may change a queue. */
  mayAffect(code: number): boolean {
    const { adminQueues } = this.definition;
    return adminQueues === undefined || hasCode(adminQueues, originCodeOf(code));
  }

  /** Returns the permissions that restrict an admin action, for the cluster node that runs the action. */
  forAdminAction(): RoleDefinition {
    return {
      ...this.definition,
      codes: { ...NO_CODES, publish: this.codes('publish') },
      restrictions: [],
      filter: this.adminFilter,
    };
  }

  /** Only the roles that grant a permission count, so a role without a filter cannot widen another role's services. */
  private filterOf(granting: readonly AccessRole[]): string {
    const filters = [...new Set(granting.map(({ definition }) => definition.filter))];
    if (filters.includes('')) return '';
    return filters.length === 1 ? filters[0]! : filters.map((filter) => `(${filter}\n)`).join(' || ');
  }

  allows(verb: Verb, code: number): boolean {
    return this.allowsAll(verb, code, code);
  }

  /** Whether the role has a permission for every service code in a range. */
  allowsAll(verb: Verb, from: number, to: number): boolean {
    const ranges = this.definition.codes[verb];
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (ranges[middle]!.to < from) low = middle + 1;
      else high = middle;
    }
    const found = ranges[low];
    return found !== undefined && found.from <= from && to <= found.to;
  }

  /** Returns the parts of a code range for which the role has a permission. */
  within(verb: Verb, { from, to }: AllowedCodes): AllowedCodes[] {
    return this.definition.codes[verb]
      .filter((range) => range.from <= to && from <= range.to)
      .map((range) => ({ from: Math.max(from, range.from), to: Math.min(to, range.to) }));
  }

  may(right: Right): boolean {
    return this.definition.admin.includes(right);
  }

  mayInvalidate(code: number): boolean {
    return this.parts.some(({ definition }) => hasCode(definition.invalidate, code));
  }

  /** Whether the role has access to an AMQP virtual host. */
  mayEnter(vhost: string): boolean {
    const { amqp = [] } = this.definition;
    return amqp === 'all' || amqp.some((allowed) => allowed.vhost === vhost);
  }

  /** Whether the role has a permission on a queue or exchange of a virtual host. */
  allowsIn(vhost: string, right: VirtualHostRight, name: string): boolean {
    const { amqp = [] } = this.definition;
    return amqp === 'all' || amqp.some((allowed) => allowed.vhost === vhost && this.matches(allowed[right], name));
  }

  private matches(text: string, name: string): boolean {
    if (text === '') return false;
    this.patterns ??= new Map();
    let pattern = this.patterns.get(text);
    if (pattern === undefined) {
      pattern = new Pattern(text);
      this.patterns.set(text, pattern);
    }
    return pattern.test(name);
  }
}

/**
 * Role with all permissions. Given to clients with a plain token from the `tokens` setting, and to all clients if
 * access control is not configured.
 */
export const FULL_ROLE = new AccessRole({
  name: '',
  codes: { subscribe: ALL_CODES, provide: ALL_CODES, publish: ALL_CODES, consume: ALL_CODES },
  admin: rights,
  filter: '',
  amqp: 'all',
});

/** Sorts code ranges and merges overlapping or adjacent ranges. */
export function joinedCodes(ranges: readonly AllowedCodes[]): AllowedCodes[] {
  const joined: AllowedCodes[] = [];
  for (const range of [...ranges].sort((a, b) => a.from - b.from)) {
    const last = joined.at(-1);
    if (last === undefined || range.from > last.to + 1) joined.push(range);
    else if (range.to > last.to) joined[joined.length - 1] = { from: last.from, to: range.to };
  }
  return joined;
}

/** Returns the code ranges that `"all"` stands for in the configuration. */
export function allCodes(): readonly AllowedCodes[] {
  return ALL_CODES;
}

/** The operator on whose behalf an admin action runs. */
export interface Actor {
  readonly name: string;
  readonly role: AccessRole;
}

/** The actor of an action that needs no further permission check. */
export const UNRESTRICTED: Actor = { name: '', role: FULL_ROLE };
