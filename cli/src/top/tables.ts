import { durationText } from '@trunkline/dispatcher/internal/words';
import { type Column, clusterColumns, columnsNamed, type ViewRow } from '../columns.js';

export interface TopTable {
  readonly view: string;
  readonly columns: readonly Column[];
  /** Initial sort order. */
  readonly sort: string;
  /** Returns a key that identifies a row across updates. */
  readonly key: (row: ViewRow) => string;
  /**
   * Returns the admin query that fetches the details of a row. If omitted, the detail view shows the row's own fields.
   */
  readonly more?: (row: ViewRow) => object;
}

/** The tables of `top`, in the order of the keys 1 to 6. */
export const tables: readonly TopTable[] = [
  {
    view: 'services',
    sort: '-messagesOut',
    key: ({ from, to }) => `${from}-${to}`,
    columns: columnsNamed([
      'codes',
      'name',
      'subscribers',
      'upstreams',
      'sharing',
      'messagesIn',
      'messagesOut',
      'stale',
      'lost',
    ]),
  },
  {
    view: 'streams',
    sort: '-messagesOut',
    key: ({ node, line }) => `${node} ${line}`,
    more: ({ node, line }) => ({ show: 'stream', line, node }),
    columns: columnsNamed(['code', 'params', 'status', 'subscribers', 'lanes', 'messagesIn', 'messagesOut']),
  },
  {
    view: 'sessions',
    sort: '-outboxBytes',
    key: ({ node, id }) => `${node} ${id}`,
    more: ({ node, id, instance }) => ({ show: 'session', id, instance, node }),
    columns: columnsNamed(['id', 'name', 'requests', 'messagesIn', 'messagesOut', 'outboxBytes', 'lost']),
  },
  {
    view: 'providers',
    sort: '-streams',
    key: ({ node, name }) => `${node} ${name}`,
    columns: columnsNamed(['name', 'kind', 'up', 'streams', 'unanswered', 'waiting', 'starts']),
  },
  {
    view: 'queues',
    sort: '-messages',
    key: ({ code }) => String(code),
    columns: columnsNamed(['queue', 'name', 'messages', 'bytes', 'oldest', 'published', 'groups']),
  },
  {
    view: 'events',
    sort: '-time',
    key: ({ node, time, text }) => `${node} ${time} ${text}`,
    columns: columnsNamed(['time', 'severity', 'text']),
  },
];

/** The query for the latest problems that have ended. */
export const endedProblems = {
  show: 'events',
  where: 'kind == "problem" && severity != "info"',
  sort: '-time',
  limit: 3,
} as const;

/** Time for which an ended problem is shown below the current ones, in ms. */
const ENDED_SHOWN = 3_600_000;

/** @param date The dispatcher's time, as Unix time in ms. */
export function endedLines(events: readonly ViewRow[], date: number): string[] {
  return events.flatMap(({ time, node, text }) => {
    const age = Math.max(0, date - Number(time));
    return age < ENDED_SHOWN ? `- ${durationText(age)} ago${node === undefined ? '' : `, on ${node}`}: ${text}` : [];
  });
}

/** Returns the columns of a table, plus the node columns in a cluster. */
export function columnsOf({ columns }: TopTable, rows: readonly ViewRow[]): readonly Column[] {
  return [...columns, ...clusterColumns(columns, rows)];
}

/** Columns of the detail views: the subscribers of a stream and the subscriptions of a session. */
export const detailColumns: Readonly<Record<string, readonly Column[]>> = {
  stream: columnsNamed(['session', 'name', 'filter', 'return', 'lost']),
  session: columnsNamed(['code', 'params', 'filter', 'status', 'lost']),
};
