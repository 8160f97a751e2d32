import { shown, writeJson } from '@trunkline/proto/internal';
import type { Fields } from './input.js';

/** The inputs that name the object of an action, in the order in which the audit log lists them. */
const NAMED = [
  'name',
  'source',
  'destination',
  'exchange',
  'key',
  'group',
  'filter',
  'sequence',
  'connection',
  'file',
  'vhost',
  'user',
  'credential',
];
const MAX_VALUE = 255;

/** Describes the object of an admin request, such as `4001 group "billing"` or `name "jobs" vhost "/"`. */
export function auditTarget(fields: Fields): string {
  const id = [fields.session, fields.code].find((each) => Number.isSafeInteger(each));
  const parts = NAMED.flatMap((name) => {
    const value = fields[name];
    if (typeof value === 'string') return `${name} ${JSON.stringify(value.slice(0, MAX_VALUE))}`;
    return Number.isSafeInteger(value) ? `${name} ${value}` : [];
  });
  if (id !== undefined && fields.to !== undefined) parts.push(`to ${shown(fields.to)}`);
  if (fields.params !== undefined) parts.push(`params ${writeJson(fields.params)!.slice(0, MAX_VALUE).toWellFormed()}`);
  if (fields.resetBudget === true) parts.push('resetBudget');
  return [...(id === undefined ? [] : [id]), ...parts].join(' ');
}
