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
  parts.push(...redrivenRange(fields));
  if (id !== undefined && fields.to !== undefined) parts.push(`to ${shown(fields.to)}`);
  if (fields.params !== undefined) parts.push(`params ${writeJson(fields.params)!.slice(0, MAX_VALUE).toWellFormed()}`);
  if (fields.resetBudget === true) parts.push('resetBudget');
  return [...(id === undefined ? [] : [id]), ...parts].join(' ');
}

/** Names the messages to which a caller has limited a redrive. The steps of a whole one have ranges too, and share an entry. */
function redrivenRange(fields: Fields): string[] {
  const { after, until, step } = fields as { after: number; until: number; step?: unknown };
  if (!('step' in fields) || step !== undefined || ![after, until].every(Number.isSafeInteger)) return [];
  return [until === after + 1 ? `sequence ${until}` : `sequences ${after + 1} to ${until}`];
}
