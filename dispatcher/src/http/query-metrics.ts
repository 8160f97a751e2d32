import type { Service } from '../streams/services.js';
import type { Metric } from './labelled-metrics.js';
import { label } from './metrics-text.js';

const runsHelp =
  'Completed runs of queries, by cause: demand (a new stream or an invalidation) or safety (the interval).';

/** Only the services that have had a run have these. A run counts at the dispatcher to which its provider is connected. */
export const queryMetrics: readonly Metric<Service>[] = [
  [
    'query_runs_total',
    'counter',
    label('cause', 'demand'),
    runsHelp,
    ({ totals: { queryRuns } }) => queryRuns.count - queryRuns.safety,
  ],
  ['query_runs_total', 'counter', label('cause', 'safety'), runsHelp, ({ totals }) => totals.queryRuns.safety],
  [
    'query_run_seconds_total',
    'counter',
    '',
    'Total duration of the completed runs of queries, in seconds.',
    ({ totals }) => totals.queryRuns.ms / 1000,
  ],
];
