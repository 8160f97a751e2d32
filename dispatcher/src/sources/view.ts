import type { payload } from '@trunkline/proto/internal';
import { type Columns, dateOf, flag, integer, text } from '../core/columns.js';
import { kinds } from './kinds/index.js';

/** The figures of one source at one runner. */
export type SourceRow = payload.SourceFigures & {
  readonly standby?: boolean;
  readonly pace?: number;
  readonly code?: number;
  /** The end of the source's pause, on the dispatcher's clock. */
  readonly pausedUntil?: number | undefined;
  /** The time of the last error, on the dispatcher's clock. */
  readonly lastErrorAt?: number;
};

/** The columns of the `sources` view, which lists the figures that providers report. */
export const sourceColumns = {
  name: text('Name of the source.', ({ name }) => name),
  kind: text(`Kind of the source: ${kinds.map(({ name }) => `"${name}"`).join(', ')}.`, ({ kind }) => kind),
  code: integer('Code of one service of the source, or 0 if the runner does not report it.', (row) => row.code ?? 0),
  standby: flag('Whether this runner waits to take the source over from another.', (row) => row.standby === true),
  streams: integer('Number of streams that the source serves.', (row) => row.streams, { gauge: 'source_streams' }),
  stale: integer('Number of streams that the source reports as stale.', (row) => row.stale, {
    gauge: 'source_stale_streams',
  }),
  requests: integer('HTTP requests, connection attempts or command starts.', (row) => row.requests, {
    counter: 'source_requests_total',
  }),
  errors: integer('Number of failures and refusals.', (row) => row.errors, { counter: 'source_errors_total' }),
  connections: integer('Open connections, requests in progress or running commands.', (row) => row.connections, {
    gauge: 'source_connections',
  }),
  budgetUsed: integer('Recent request rate, as a percentage of the budget.', (row) => row.budgetUsed, {
    gauge: 'source_budget_used_ratio',
    help: 'Recent request rate relative to the budget.',
    divisor: 100,
  }),
  pace: integer(
    'Allowed request rate, as a percentage of the normal rate. It is lower after a rejection, and 0 on standby.',
    (row) => row.pace ?? 100,
    { gauge: 'source_pace_ratio', help: 'Allowed request rate relative to the normal rate.', divisor: 100 },
  ),
  pausedUntil: integer(
    'End of the pause that the server has asked for, as Unix time in milliseconds, or 0.',
    ({ pausedUntil }, at) => (pausedUntil !== undefined && pausedUntil > at.now ? dateOf(pausedUntil, at) : 0),
  ),
  intervalMs: integer('Polling interval that is achieved, in milliseconds.', (row) => row.intervalMs, {
    gauge: 'source_poll_interval_seconds',
    help: 'Recent average time between two successful polls of a URL.',
    divisor: 1000,
  }),
  resultAgeMs: integer(
    'Age of the oldest poll result from which a stream has its values, in milliseconds, or 0.',
    (row) => row.resultAgeMs ?? 0,
  ),
  lastError: text('The most recent error.', ({ lastError }) => lastError),
  lastErrorAt: integer('Time of that error, as Unix time in milliseconds, or 0.', ({ lastErrorAt }, at) =>
    lastErrorAt === undefined ? 0 : dateOf(lastErrorAt, at),
  ),
} satisfies Columns<SourceRow>;

/** The columns of the view, and the figures that are exported only as metrics. */
export const sourceFigures = {
  ...sourceColumns,
  notModified: integer('HTTP responses with the status 304.', (row) => row.notModified, {
    counter: 'source_not_modified_total',
  }),
  messages: integer('WebSocket messages or changed HTTP responses.', (row) => row.messages, {
    counter: 'source_messages_total',
  }),
  unmatched: integer('WebSocket messages for topics that no stream has requested.', (row) => row.unmatched, {
    counter: 'source_unmatched_messages_total',
  }),
  budgetLeft: integer('Number of HTTP requests that may be sent at once.', (row) => row.budgetLeft, {
    gauge: 'source_budget_left',
  }),
} satisfies Columns<SourceRow>;
