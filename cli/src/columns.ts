/* The table columns of the list commands and of `top`. Each command selects its columns by name. */
import {
  backlogOf,
  bytesText,
  compactText,
  durationText,
  exactText,
  sharingText,
  virtualHostText,
} from '@trunkline/dispatcher/internal/words';
import { toJson } from './json.js';

/** A row of an admin view. */
export type ViewRow = Readonly<Record<string, unknown>>;

export interface Column {
  /**
   * Name by which commands select the column. For a column that is not computed, it is also the name of the field
   * shown.
   */
  readonly name: string;
  /** Column header in the output of list commands such as `trunkline sessions`. */
  readonly title: string;
  /** Returns the cell value for list commands, which print exact numbers. */
  readonly value: (row: ViewRow) => unknown;
  /** Column header in `trunkline top`. */
  readonly shortTitle: string;
  /** Returns the cell text for `trunkline top`, which abbreviates numbers. */
  readonly shortValue: (row: ViewRow) => string;
  /** Field by which `top` sorts when this column is selected. */
  readonly sortBy: string;
  /** Column width in `trunkline top`, in characters. Columns without a width share the remaining space. */
  readonly width?: number;
  /** Whether `top` widens the column to its longest cell, because a truncated identifier is useless. */
  readonly whole?: boolean;
  /** Whether `top` right-aligns the column and sorts it in descending order by default. */
  readonly numeric?: boolean;
  /** Whether the field is a counter, which `top` can show as a rate or as a total. */
  readonly rate?: boolean;
}

export interface GroupRow {
  readonly name: string;
  readonly position: number;
  readonly waiting: number;
  /** The part of `waiting` that is scheduled or waits for a retry. */
  readonly delayed?: number;
  /** The part of `waiting` that waits for an earlier message with the same key. */
  readonly held?: number;
  readonly blockedKey?: { readonly key: string; readonly sequence: number; readonly blockedMs: number };
  readonly outstanding: number;
  readonly prefetched?: number;
  readonly members: readonly { readonly idle?: string }[];
  readonly paused?: boolean;
}

const count = (width: number) => ({ width, numeric: true });
const counter = { ...count(7), rate: true };
const size = (field: string): Partial<Column> => ({
  ...count(8),
  shortValue: ({ [field]: bytes }) => (bytes === 0 ? '0' : bytesText(Number(bytes))),
});

/** Formats a list of requests as their codes and params. */
const requestsText = (requests: unknown): string =>
  ((requests ?? []) as { code: number; params?: string }[])
    .map(({ code, params = '' }) => `${code} ${params}`.trimEnd())
    .join(', ');

/** Formats a field of a queue together with the option that limits it, such as `80 of 100`. */
const usage =
  (field: string, option: string, text: (value: number) => string) =>
  (row: ViewRow): string => {
    const max = Number((row.options as ViewRow)[option]);
    return `${text(Number(row[field]))}${max > 0 && max < Number.MAX_SAFE_INTEGER ? ` of ${text(max)}` : ''}`;
  };

const shortGroupText = (group: GroupRow): string => {
  const { name, delayed = 0, held = 0, members } = group;
  const notes = [
    compactText(backlogOf(group)),
    delayed > 0 && `${compactText(delayed)} delayed`,
    held > 0 && `${compactText(held)} held`,
    members.length === 0 && 'no consumers',
  ];
  return `${name}(${notes.filter(Boolean).join(', ')})`;
};

/**
 * Columns with a special header, width or format. Any other column shows its field as plain text under the field's
 * name.
 */
const definitions: Readonly<Record<string, Partial<Column>>> = {
  id: { width: 6, whole: true },
  code: { width: 6, whole: true },
  session: { width: 8, whole: true },
  node: { width: 6 },
  owner: { width: 6 },
  kind: { width: 7 },
  status: { width: 7 },
  return: { width: 10 },
  up: {
    width: 6,
    value: ({ up, silent }) => (silent === true ? 'silent' : up),
    shortValue: ({ up, silent }) => (silent === true ? 'SILENT' : up === true ? 'yes' : 'NO'),
  },
  since: { value: ({ since }) => new Date(Number(since)).toLocaleTimeString('en-GB') },
  time: { width: 24, value: ({ time }) => new Date(Number(time)).toISOString() },
  severity: { width: 8 },

  subscribers: { ...count(6), shortTitle: 'subs' },
  requests: { ...count(6), shortTitle: 'subs' },
  upstreams: { ...count(6), shortTitle: 'upstr' },
  streams: count(7),
  lanes: count(5),
  stale: count(5),
  starts: count(6),
  unanswered: count(10),
  waiting: count(7),
  messages: count(8),
  withoutProvider: { title: 'streams without provider' },
  recentRequests: { title: 'requests/min' },
  errorPercent: { title: 'errors', value: (row) => (row.recentRequests ? `${row.errorPercent}%` : '-') },
  latencyMs: { title: 'latency', value: (row) => (row.recentResponses ? `${row.latencyMs} ms` : '-') },
  retainedBytes: {
    title: 'retained',
    value: (row) => (row.retainedBytes ? bytesText(Number(row.retainedBytes)) : '-'),
  },

  messagesIn: { ...counter, title: 'in' },
  messagesOut: { ...counter, title: 'out' },
  published: { ...counter, title: 'in' },
  lost: counter,
  bytes: size('bytes'),
  bytesIn: { title: 'bytes in' },
  bytesOut: { title: 'bytes out' },
  outboxBytes: { ...size('outboxBytes'), title: 'outbox' },

  slow: { value: ({ slow }) => requestsText(slow) },
  hanging: { value: ({ hanging, hangingRequests }) => `${hanging ?? 0} ${requestsText(hangingRequests)}`.trimEnd() },
  groups: {
    shortTitle: 'groups (backlog)',
    shortValue: ({ groups }) => (groups as GroupRow[]).map(shortGroupText).join(' ') || '-',
    sortBy: 'name',
    width: 26,
  },

  // The following columns are computed from other fields of the row.
  codes: {
    value: ({ from, to }) => (from === to ? from : `${from}-${to}`),
    shortTitle: 'code',
    sortBy: 'from',
    width: 9,
    whole: true,
  },
  queue: {
    title: 'code',
    value: ({ code, declaredBy, vhost }) =>
      declaredBy === 'amqp' && vhost !== '' ? virtualHostText(String(vhost)) : code,
    sortBy: 'code',
    width: 11,
  },
  first: { value: ({ messages, first }) => (messages === 0 ? '-' : first) },
  depth: { title: 'messages', value: usage('messages', 'maxMessages', exactText), sortBy: 'messages' },
  size: { value: usage('bytes', 'maxBytes', bytesText), sortBy: 'bytes' },
  sharing: {
    ...count(7),
    shortValue: (row) => sharingText(row as Parameters<typeof sharingText>[0]).replaceAll(' ', ''),
    sortBy: 'subscribers',
  },
  upstreamStates: {
    title: 'upstreams',
    value: ({ upstreams }) =>
      (upstreams as { provider: string; state: string }[])
        .map(({ provider, state }) => `${provider}:${state}`)
        .join(' '),
  },
  oldest: {
    ...count(7),
    value: ({ messages, oldestAgeMs }) => (messages === 0 ? '-' : durationText(Number(oldestAgeMs))),
    shortValue: ({ messages, oldestAgeMs }) => (messages === 0 ? '' : durationText(Number(oldestAgeMs))),
    sortBy: 'oldestAgeMs',
  },
};

function columnOf(name: string, definition: Partial<Column>): Column {
  const { title = name, value = (row: ViewRow) => row[name], numeric } = definition;
  const shortValue = (row: ViewRow): string => {
    const cell = value(row);
    return numeric === true ? compactText(Number(cell)) : typeof cell === 'string' ? cell : toJson(cell);
  };
  return { name, title, value, shortTitle: title, shortValue, sortBy: name, ...definition };
}

/** Returns the named columns, with their standard headers and formats. */
export function columnsNamed(names: readonly string[]): Column[] {
  return names.map((name) => columnOf(name, definitions[name] ?? {}));
}

/** The fields whose raw value would be unreadable, or would make a hung service look fast. */
const formattedFields: Record<string, Partial<Column>> = {
  since: definitions.since!,
  latencyMs: { value: (row) => (row.recentResponses ? row.latencyMs : '-') },
};

/** Returns a column that shows a field's raw value under the field's name, except for `formattedFields`. */
export function fieldColumn(name: string): Column {
  return columnOf(name, formattedFields[name] ?? {});
}

/**
 * Returns the extra `node` and `owner` columns for rows that come from a cluster. Columns that are already shown are
 * left out.
 */
export function clusterColumns(shown: readonly Column[], [row]: readonly ViewRow[]): Column[] {
  const isMissing = (name: string) => row?.[name] !== undefined && !shown.some((column) => column.name === name);
  return columnsNamed(['node', 'owner'].filter(isMissing));
}
