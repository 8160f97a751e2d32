/** Permissions that apply to service codes. */
export const verbs = ['subscribe', 'provide', 'publish', 'consume'] as const;
export type Verb = (typeof verbs)[number];

/** Administrative permissions on the dispatcher. */
export const rights = ['view', 'kick', 'reload', 'queues', 'audit', 'metrics'] as const;
export type Right = (typeof rights)[number];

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

export interface RoleDefinition {
  readonly name: string;
  /** Allowed service codes per permission, as sorted, non-overlapping ranges. */
  readonly codes: Readonly<Record<Verb, readonly AllowedCodes[]>>;
  readonly admin: readonly Right[];
  /**
   * Filter expression that every message must pass, in addition to the subscriber's own filter. Empty if the role has
   * no filter.
   */
  readonly filter: string;
  /** AMQP virtual hosts that the role may access. If undefined, the role has no AMQP access. */
  readonly amqp?: 'all' | readonly AllowedVirtualHost[];
}

const MAX_CODE = 0xffff_ffff;
const ALL_CODES: readonly AllowedCodes[] = [{ from: 1, to: MAX_CODE }];

/** The permissions of an access control role. They are checked once per request or per batch of messages. */
export class AccessRole {
  constructor(readonly definition: RoleDefinition) {}

  get name(): string {
    return this.definition.name;
  }

  get filter(): string {
    return this.definition.filter;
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
