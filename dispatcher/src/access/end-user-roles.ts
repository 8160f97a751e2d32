// The defaults that a role has when a JWT or anonymous access grants it.
import { endUserLimits } from '../options/tables/access.js';
import { grantsNothing, type RoleDefinition } from './role.js';

/** Whether a role may provide, publish or consume, also over AMQP. */
export function isForBackends({ codes: { provide, publish, consume }, amqp = [] }: RoleDefinition): boolean {
  const usesAmqp = amqp === 'all' || amqp.some(({ write, read }) => write !== '' || read !== '');
  return usesAmqp || [provide, publish, consume].some(({ length }) => length > 0);
}

/** @param isNamed False for clients that count per address, because all visitors behind a proxy would share a count. */
export function forEndUsers(role: RoleDefinition, isNamed: boolean): RoleDefinition {
  const groups = role.groups ?? [];
  if (isForBackends(role)) return { ...role, groups };
  const defaults = isNamed ? endUserLimits : { maxMessage: endUserLimits.maxMessage };
  const limits = { ...defaults, ...role.limits };
  return { ...role, groups, limits, ...(grantsNothing(role) && { statedLimits: role.limits ?? {} }) };
}
