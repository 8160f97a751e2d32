import { writeJson } from '@trunkline/proto/internal';
import type { Inputs } from '../../admin/input.js';
import { ResultSet } from '../../admin/query/result-set.js';
import type { Core } from '../../core/core.js';
import { NamePattern } from '../broker/definitions/name-pattern.js';
import { AmqpError } from '../codec/reply.js';
import type { ManagementRow } from './rows.js';

/** Query parameters of the list endpoints. Results are paginated only if `page` is given. */
export const listingInputs = {
  columns: { description: 'Comma-separated list of the fields to return.', type: 'string', maxLength: 4096 },
  sort: { description: 'Name of the field to sort by.', type: 'string', maxLength: 255 },
  sort_reverse: { description: 'Whether to sort in descending order.', type: 'boolean', default: false },
  page: { description: 'Page number, starting at 1.', type: 'integer', minimum: 1, maximum: 1_000_000 },
  page_size: { description: 'Number of rows per page.', type: 'integer', minimum: 1, maximum: 500, default: 100 },
  name: {
    description: 'Returns only the rows whose name contains this string.',
    type: 'string',
    maxLength: 1000,
    default: '',
  },
  use_regex: { description: 'Whether the name parameter is a regular expression.', type: 'boolean', default: false },
} as const satisfies Inputs;

interface ListingTerms {
  readonly columns?: string;
  readonly sort?: string;
  readonly sort_reverse: boolean;
  readonly page?: number;
  readonly page_size: number;
  readonly name: string;
  readonly use_regex: boolean;
}

/**
 * Serializes a list as JSON. Runs in short time slices so that message delivery is not delayed.
 * @throws AmqpError PRECONDITION_FAILED
 */
export async function listing(core: Core, rows: Iterable<ManagementRow>, fields: object): Promise<string> {
  const { columns, sort = '', sort_reverse: reverse, page, page_size: size, name, use_regex } = fields as ListingTerms;
  const pattern = use_regex && name !== '' ? new NamePattern(name) : undefined;
  const selection = new ResultSet(sort === '' ? 0 : reverse ? -1 : 1);
  let all = 0;
  await core.background.each(rows[Symbol.iterator](), (row) => {
    all++;
    const own = String(row.name ?? '');
    if (pattern === undefined ? own.includes(name) : pattern.matches(own)) selection.add(row, fieldAt(row, sort));
    return undefined;
  });
  const skipped = page === undefined ? 0 : (page - 1) * size;
  const found = await selection.choose(core, -1, skipped, page === undefined ? selection.total : size);
  if (page !== undefined && page > 1 && found.length === 0) {
    throw new AmqpError('PRECONDITION_FAILED', `page ${page} is out of range`);
  }
  const names = columns?.split(',');
  const items: string[] = [];
  await core.background.each(found.values(), (each) => {
    const row = selection.key(each) as ManagementRow;
    items.push(writeJson(names === undefined ? row : pickFields(row, names))!);
    return undefined;
  });
  if (page === undefined) return `[${items.join(',')}]`;
  const counts = {
    ...{ page, page_size: size, page_count: Math.max(1, Math.ceil(selection.total / size)) },
    ...{ item_count: items.length, filtered_count: selection.total, total_count: all },
  };
  return `${writeJson(counts)!.slice(0, -1)},"items":[${items.join(',')}]}`;
}

/** Returns the field of a row at a dot-separated path. */
function fieldAt(row: ManagementRow, path: string): unknown {
  let value: unknown = row;
  for (const name of path.split('.')) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) return undefined;
    value = (value as ManagementRow)[name];
  }
  return value;
}

/** Copies only the fields at the given paths, preserving their nesting. */
export function pickFields(row: ManagementRow, paths: readonly string[]): object {
  const result: Record<string, unknown> = Object.create(null);
  for (const path of paths) {
    const value = fieldAt(row, path);
    if (value === undefined) continue;
    const names = path.split('.');
    let place = result;
    for (const name of names.slice(0, -1)) {
      const inner = Object.hasOwn(place, name) ? place[name] : undefined;
      const next = typeof inner === 'object' && inner !== null ? { ...inner } : Object.create(null);
      place[name] = next;
      place = next as Record<string, unknown>;
    }
    place[names.at(-1)!] = value;
  }
  return result;
}
