import { type ErrorCode, errorCodes } from '@trunkline/proto/internal';
import { LATENCY_BOUNDS, type Outcomes } from '../streams/outcomes/outcomes.js';
import type { Service } from '../streams/services.js';
import type { Metric } from './labelled-metrics.js';
import { label, type MetricSample } from './metrics-text.js';

type Read = (outcomes: Outcomes) => number;

const outcome = (labels: string, read: Read, isSparse = false): Metric<Service> => [
  'request_outcomes_total',
  'counter',
  labels,
  "Requests of this dispatcher's clients, by outcome: answered, failed (by error code), unanswered or cancelled.",
  ({ totals }) => read(totals.outcomes),
  { isSparse },
];

const latency = (suffix: MetricSample[2], labels: string, read: Read): Metric<Service> => [
  'first_response_seconds',
  'histogram',
  labels,
  'Time from a call to its first response, or from a subscription to its acceptance, in seconds.',
  ({ totals }) => read(totals.outcomes),
  { suffix },
];

const upTo =
  (bucket: number): Read =>
  ({ latencies }) =>
    latencies.reduce((sum, count, index) => (index <= bucket ? sum + count : sum), 0);

/** The dispatcher maps a provider's unknown error codes to REFUSED, so the label `code` is bounded. */
export const outcomeMetrics: readonly Metric<Service>[] = [
  ...(['answered', 'unanswered', 'cancelled'] as const).map((name) =>
    outcome(label('outcome', name), (outcomes) => outcomes[name]),
  ),
  ...(Object.keys(errorCodes) as ErrorCode[]).map((code) =>
    outcome(
      `${label('outcome', 'failed')},${label('code', code)}`,
      ({ failedByCode }) => failedByCode[code] ?? 0,
      code !== 'HANDLER_FAILED',
    ),
  ),
  ...LATENCY_BOUNDS.map((ms, bucket) =>
    latency('_bucket', label('le', Number.isFinite(ms) ? String(ms / 1000) : '+Inf'), upTo(bucket)),
  ),
  latency('_sum', '', ({ waitedMs }) => waitedMs / 1000),
  latency('_count', '', upTo(LATENCY_BOUNDS.length)),
];

/** Only the services that serve commands have these. */
export const commandMetrics: readonly Metric<Service>[] = [
  ...(['completed', 'failed', 'not_started', 'unknown'] as const).map(
    (name): Metric<Service> => [
      'commands_total',
      'counter',
      label('outcome', name),
      'Commands that have ended, by outcome: completed, failed (in the handler), not_started or unknown.',
      ({ totals }) => totals.commands[name],
    ],
  ),
  [
    'command_keys_evicted_total',
    'counter',
    '',
    'Keys of commands that were forgotten within five minutes, for lack of memory.',
    ({ totals }) => totals.evictedOutcomes,
  ],
];
