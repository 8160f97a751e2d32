/**
 * How a metric is sampled and combined. A `rate` is a counter's increase per second. A `rate` and a `level` are averaged
 * over time and summed over nodes, and of a `peak` the maximum is kept.
 */
export type MetricKind = 'rate' | 'level' | 'peak';
export type Metrics = Readonly<Record<string, MetricKind>>;

export const serviceMetrics = {
  messagesIn: 'rate',
  messagesOut: 'rate',
  lost: 'rate',
  subscribers: 'level',
  upstreams: 'level',
  stale: 'level',
  answered: 'rate',
  failed: 'rate',
  unanswered: 'rate',
  /** This and the next cover the minute before the sample, and have no value without requests. */
  errorPercent: 'peak',
  latencyMs: 'peak',
  retainedBytes: 'level',
} as const satisfies Metrics;

export const queueMetrics = {
  published: 'rate',
  delivered: 'rate',
  acknowledged: 'rate',
  redelivered: 'rate',
  deadLettered: 'rate',
  backlog: 'level',
  consumers: 'level',
  oldestAgeMs: 'peak',
} as const satisfies Metrics;

export const processMetrics = {
  /** Percentage of one core. */
  cpu: 'peak',
  loopDelayMs: 'peak',
  memoryBytes: 'level',
  memoryLimit: 'level',
  storeBytes: 'level',
  diskFree: 'level',
  connections: 'level',
} as const satisfies Metrics;

export const totalMetrics = { ...serviceMetrics, ...queueMetrics, ...processMetrics };
export type Metric = keyof typeof totalMetrics;

/** The values of one sample. An omitted metric has no value at that time. */
export type Sample = Partial<Record<Metric, number>>;
