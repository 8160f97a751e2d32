import { type AllowedCodes, joinedCodes, type RoleDefinition, verbs } from '../../access/role.js';
import { sameValue } from '../../options/json.js';

// Compares two roles by service code.

export const codeOptions = [...verbs, 'invalidate', 'adminQueues'] as const;
export type CodeOption = (typeof codeOptions)[number];

/** Permissions that one role has and another lacks. */
export interface Permissions {
  readonly codes: Record<CodeOption, readonly AllowedCodes[]>;
  readonly admin: readonly string[];
  readonly amqp: readonly string[];
}

export const codesOf = (role: RoleDefinition | undefined, option: CodeOption): readonly AllowedCodes[] =>
  (option === 'invalidate' || option === 'adminQueues' ? role?.[option] : role?.codes[option]) ?? [];

/** Returns the codes of `ranges` that are not in `others`. Both lists are sorted and do not overlap. */
export function without(ranges: readonly AllowedCodes[], others: readonly AllowedCodes[]): AllowedCodes[] {
  const left: AllowedCodes[] = [];
  let index = 0;
  for (let { from, to } of ranges) {
    while (index < others.length && others[index]!.to < from) index++;
    for (let at = index; at < others.length && others[at]!.from <= to; at++) {
      if (others[at]!.from > from) left.push({ from, to: others[at]!.from - 1 });
      from = others[at]!.to + 1;
    }
    if (from <= to) left.push({ from, to });
  }
  return left;
}

export const common = (ranges: readonly AllowedCodes[], others: readonly AllowedCodes[]): AllowedCodes[] =>
  without(ranges, without(ranges, others));

/** The name under which a permission for every virtual host is listed. */
export const ALL_HOSTS = '*';

const hostsOf = (role: RoleDefinition | undefined) =>
  role?.amqp === 'all' ? [ALL_HOSTS] : (role?.amqp ?? []).map(({ vhost }) => vhost);

export function extraPermissions(role: RoleDefinition | undefined, other: RoleDefinition | undefined): Permissions {
  const codes = codeOptions.map((option) => [option, without(codesOf(role, option), codesOf(other, option))]);
  const hosts = hostsOf(other);
  return {
    codes: Object.fromEntries(codes),
    admin: (role?.admin ?? []).filter((right) => !other?.admin.includes(right)),
    amqp: hosts.includes(ALL_HOSTS) ? [] : hostsOf(role).filter((host) => !hosts.includes(host)),
  };
}

/** Returns the codes that the given `restrict` rules cover. */
const covered = (rules: RoleDefinition['restrictions'] = []) => joinedCodes(rules);

/** Compares the `restrict` rules on the codes to which both roles may subscribe. */
export function changedRestrictions(
  before: RoleDefinition,
  after: RoleDefinition,
): Record<'unrestricted' | 'restricted' | 'conditions', AllowedCodes[]> {
  const both = common(before.codes.subscribe, after.codes.subscribe);
  const [old, next] = [before.restrictions ?? [], after.restrictions ?? []];
  const expressions = new Set([...old, ...next].map(({ expression }) => expression));
  const differing = [...expressions].flatMap((text) => {
    const [was, is] = [old, next].map((rules) => covered(rules.filter(({ expression }) => expression === text)));
    return [...without(was!, is!), ...without(is!, was!)];
  });
  return {
    unrestricted: common(both, without(covered(old), covered(next))),
    restricted: common(both, without(covered(next), covered(old))),
    conditions: common(common(both, joinedCodes(differing)), common(covered(old), covered(next))),
  };
}

/** Returns the names of the role's other options that differ, apart from `filter`. */
export function changedConditions(before: RoleDefinition, after: RoleDefinition): string[] {
  const patternsOf = (role: RoleDefinition, vhost: string) => {
    const all = { vhost, configure: '.*', write: '.*', read: '.*' };
    return role.amqp === 'all' ? all : role.amqp?.find((allowed) => allowed.vhost === vhost);
  };
  const hasOtherPatterns = [...hostsOf(before), ...hostsOf(after)].some((vhost) => {
    const [old, next] = [patternsOf(before, vhost), patternsOf(after, vhost)];
    return old !== undefined && next !== undefined && !sameValue(old, next);
  });
  const names = (['groups', 'limits'] as const).filter((name) => !sameValue(before[name], after[name]));
  return hasOtherPatterns ? [...names, 'amqp'] : names;
}

/** Whether `after` certainly permits nothing that `before` does not. Two different conditions cannot be compared. */
export function isWithin(after: RoleDefinition, before: RoleDefinition): boolean {
  const { codes, admin, amqp } = extraPermissions(after, before);
  const { unrestricted, conditions } = changedRestrictions(before, after);
  const extras = [...Object.values(codes), admin, amqp, unrestricted, conditions, changedConditions(before, after)];
  return (
    extras.every(({ length }) => length === 0) &&
    (before.filter === '' || before.filter === after.filter) &&
    (before.managesAllVirtualHosts === true || after.managesAllVirtualHosts !== true)
  );
}
