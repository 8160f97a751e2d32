import type { payload } from '@trunkline/proto';
import type { AdminContext } from '../admin/context.js';
import { allProviders } from '../admin/views/sessions.js';
import { LabelledMetrics, MAX_LABELS, type Metric, OTHERS } from './labelled-metrics.js';
import type { MetricsText } from './metrics-text.js';

const metrics: readonly Metric<payload.SourceFigures>[] = [
  ['source_streams', 'gauge', '', 'Number of streams that a source serves.', ({ streams }) => streams],
  ['source_stale_streams', 'gauge', '', 'Number of streams that a source reports as stale.', ({ stale }) => stale],
  [
    'source_requests_total',
    'counter',
    '',
    'HTTP requests, WebSocket connection attempts or command starts of a source.',
    ({ requests }) => requests,
  ],
  ['source_not_modified_total', 'counter', '', 'HTTP responses with the status 304.', ({ notModified }) => notModified],
  ['source_errors_total', 'counter', '', 'Failures and refusals of a source.', ({ errors }) => errors],
  ['source_messages_total', 'counter', '', 'WebSocket messages or changed HTTP responses.', ({ messages }) => messages],
  [
    'source_unmatched_messages_total',
    'counter',
    '',
    'WebSocket messages for topics that no stream has requested.',
    ({ unmatched }) => unmatched,
  ],
  ['source_budget_used_ratio', 'gauge', '', 'Recent request rate relative to the budget.', (s) => s.budgetUsed / 100],
  ['source_budget_left', 'gauge', '', 'Number of HTTP requests that may be sent at once.', (s) => s.budgetLeft],
  [
    'source_poll_interval_seconds',
    'gauge',
    '',
    'Recent average time between two successful polls of a URL.',
    ({ intervalMs }) => intervalMs / 1000,
  ],
  [
    'source_connections',
    'gauge',
    '',
    'Number of open WebSocket connections, HTTP requests in progress or running commands.',
    ({ connections }) => connections,
  ],
];

/** The figures that providers report about their built-in sources, summed by source name. */
export class SourceMetrics {
  private readonly series = new LabelledMetrics('source', metrics);

  add(text: MetricsText, dispatcher: AdminContext): void {
    const names = new Set<string>();
    this.series.begin();
    for (const { sources } of allProviders(dispatcher)) {
      for (const figures of sources) {
        if (names.size < MAX_LABELS) names.add(figures.name);
        this.series.add(names.has(figures.name) ? figures.name : OTHERS, figures, figures, 0);
      }
    }
    this.series.write(text);
  }
}
