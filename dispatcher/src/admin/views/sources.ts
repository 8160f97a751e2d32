import type { payload } from '@trunkline/proto';
import { integer, text } from '../query/column.js';
import type { List } from '../query/list.js';
import { allProviders } from './sessions.js';

/** The built-in sources that connected providers run. */
export const sources = {
  columns: {
    name: text('Name of the source.', ({ name }) => name),
    kind: text('"http", "websocket" or "command".', ({ kind }) => kind),
    streams: integer('Number of streams that the source serves.', ({ streams }) => streams),
    stale: integer('Number of streams that the source reports as stale.', ({ stale }) => stale),
    requests: integer('HTTP requests, connection attempts or command starts.', ({ requests }) => requests),
    errors: integer('Number of failures.', ({ errors }) => errors),
    connections: integer('Open connections, requests in progress or running commands.', (row) => row.connections),
    budgetUsed: integer('Recent request rate, as a percentage of the budget.', ({ budgetUsed }) => budgetUsed),
    intervalMs: integer('Polling interval that is achieved, in milliseconds.', ({ intervalMs }) => intervalMs),
    lastError: text('The most recent error.', ({ lastError }) => lastError),
  },
  *all(dispatcher) {
    for (const provider of allProviders(dispatcher)) yield* provider.sources;
  },
  key: (source) => source,
  find: (_, key) => key as payload.SourceFigures,
} satisfies List<payload.SourceFigures>;
