// Compares roles by their permissions, as they apply to a JWT.
import type { AccessDefinition } from './access.js';
import { forEndUsers } from './end-user-roles.js';
import { type AllowedCodes, allCodes, type RoleDefinition, type RoleLimitName, verbs } from './role.js';

const contains = (outer: readonly AllowedCodes[] = [], inner: readonly AllowedCodes[] = []): boolean =>
  inner.every(({ from, to }) => outer.some((range) => range.from <= from && to <= range.to));

export const isOperator = ({ admin, adminQueues }: RoleDefinition): boolean =>
  admin.length > 0 || adminQueues !== undefined;

/** Whether `role` allows everything that `other` does. Expressions count as equal only if their texts are. */
export function covers(role: RoleDefinition, other: RoleDefinition): boolean {
  const [a, b] = [forEndUsers(role, true), forEndUsers(other, true)];
  return (
    verbs.every((verb) => contains(a.codes[verb], b.codes[verb])) &&
    contains(a.invalidate, b.invalidate) &&
    b.admin.every((right) => a.admin.includes(right)) &&
    contains(a.admin.includes('queues') ? allCodes() : a.adminQueues, b.adminQueues) &&
    (a.filter === '' || a.filter === b.filter) &&
    [coversRestrictions, coversGroups, coversLimits, coversAmqp].every((test) => test(a, b))
  );
}

function coversRestrictions({ restrictions = [] }: RoleDefinition, other: RoleDefinition): boolean {
  const used = [...other.codes.subscribe, ...other.codes.provide];
  return restrictions.every(({ from, to, expression }) => {
    const affected = used.map((range) => ({ from: Math.max(from, range.from), to: Math.min(to, range.to) }));
    return contains(
      other.restrictions?.filter((rule) => rule.expression === expression),
      affected.filter((range) => range.from <= range.to),
    );
  });
}

function coversGroups({ groups = [] }: RoleDefinition, other: RoleDefinition): boolean {
  const allows = (group: string) =>
    groups.some((name) => (name.endsWith('*') ? group.startsWith(name.slice(0, -1)) : name === group));
  return other.groups?.every(allows) ?? true;
}

function coversLimits({ limits = {} }: RoleDefinition, other: RoleDefinition): boolean {
  return Object.entries(limits).every(
    ([name, max = Infinity]) => max >= (other.limits?.[name as RoleLimitName] ?? Infinity),
  );
}

function coversAmqp({ amqp = [] }: RoleDefinition, { amqp: wanted = [] }: RoleDefinition): boolean {
  if (amqp === 'all' || wanted === 'all') return amqp === 'all';
  return wanted.every((host) => {
    const own = amqp.find(({ vhost }) => vhost === host.vhost);
    const rights = ['configure', 'write', 'read'] as const;
    return own && rights.every((right) => host[right] === '' || own[right] === '.*' || own[right] === host[right]);
  });
}

/** Returns the roles that a JWT cannot claim, and in whose place `defaultRole` would give it further permissions. */
export function unlistedLesserRoles({ roles, jwt }: AccessDefinition): RoleDefinition[] {
  const fallback = roles.find(({ name }) => name === jwt?.defaultRole);
  return fallback === undefined
    ? []
    : roles.filter((role) => !jwt!.roles.includes(role.name) && !covers(role, fallback));
}
