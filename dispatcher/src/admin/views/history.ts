import { writeJson } from '@trunkline/proto/internal';
import { array, integer, text } from '../../core/columns.js';
import type { TimelineEvent } from '../../core/timeline.js';
import type { AdminContext } from '../context.js';
import { rangeKey } from '../history/history.js';
import { type Metric, totalMetrics } from '../history/metrics.js';
import { COARSE_STEP, FINE_RANGE, FINE_STEP, MAX_RANGE, type Series } from '../history/series.js';
import { type Fields, invalid } from '../input.js';
import type { View } from '../operation.js';
import type { List } from '../query/list.js';

/** Time that every node gets to record a point before the point is shown, in milliseconds. */
const SAMPLING_TIME = 1000;
const MAX_OBJECTS = 25;

export type Points = (number | null)[];

export interface HistoryAnswer {
  /** Time of the first point and interval between points, in milliseconds. */
  readonly start: number;
  readonly step: number;
  /** The points of each requested object, by metric. An object without a history has no metrics. */
  readonly items: Readonly<Record<string, Partial<Record<Metric, Points>>>>;
}

export const history: View = {
  right: 'view',
  summary: 'Recorded metrics of the last day, for the totals and for the busiest services and queues.',
  inputs: {
    of: {
      description: `Comma-separated list of up to ${MAX_OBJECTS} objects: "total", queue codes, and service codes or ranges as configured.`,
      type: 'string',
      pattern: `^(total|[0-9]{1,10}(-[0-9]{1,10})?)(,(total|[0-9]{1,10}(-[0-9]{1,10})?)){0,${MAX_OBJECTS - 1}}$`,
      default: 'total',
    },
    range: {
      description: 'Period to return, up to "24h". Points are 5 seconds apart up to "1h", and 2 minutes apart beyond.',
      type: 'string',
      pattern: '^[1-9][0-9]{0,3}(m|h)$',
      default: '1h',
    },
    metrics: { description: 'Comma-separated list of metrics. Defaults to all.', type: 'string', maxLength: 500 },
  },
  show: async (dispatcher, fields) => writeJson(historyOf(dispatcher, fields))!,
  part: async (dispatcher, fields) => historyOf(dispatcher, fields),
};

function historyOf(dispatcher: AdminContext, fields: Fields): HistoryAnswer {
  const { of, range, metrics } = fields as { of: string; range: string; metrics?: string };
  const ms = Number.parseInt(range, 10) * (range.endsWith('h') ? 3_600_000 : 60_000);
  if (ms > MAX_RANGE) invalid(`range must be at most 24h, not ${range}`);
  const all = Object.keys(totalMetrics);
  const wanted = metrics?.split(',') ?? all;
  if (!wanted.every((name) => all.includes(name))) invalid(`metrics must be among ${all.join(', ')}`);
  const step = ms <= FINE_RANGE ? FINE_STEP : COARSE_STEP;
  const last = Math.floor((dispatcher.date() - SAMPLING_TIME) / step);
  const first = last - Math.ceil(ms / step) + 1;
  const items = of.split(',').map((key) => {
    const series = seriesOf(dispatcher, key);
    const names = series?.names.filter((name) => wanted.includes(name)) ?? [];
    return [key, Object.fromEntries(names.map((name) => [name, series!.read(name, step, first, last)]))];
  });
  return { start: first * step, step, items: Object.fromEntries(items) };
}

function seriesOf({ history, registry, queues }: AdminContext, key: string): Series | undefined {
  if (key === 'total') return history?.total;
  if (queues.find(Number(key)) !== undefined) return history?.queues.pin(key);
  for (const { definition } of registry.allServices())
    if (rangeKey(definition) === key) return history?.services.pin(key);
  return undefined;
}

/** Combines the histories of all nodes. Points are aligned by their time, because the nodes' clocks may differ. */
export function mergedHistory([own, ...others]: readonly HistoryAnswer[]): HistoryAnswer {
  const { start, step, items } = own!;
  for (const other of others) {
    const shift = (other.start - start) / step;
    for (const [key, metrics] of Object.entries(other.items)) {
      for (const [name, points] of Object.entries(metrics) as [Metric, Points][]) {
        const before = items[key]![name];
        items[key]![name] = points.map((_, index) =>
          combined(name, before?.[index] ?? null, points[index - shift] ?? null),
        );
      }
    }
  }
  return own!;
}

function combined(name: Metric, one: number | null, other: number | null): number | null {
  if (one === null || other === null) return one ?? other;
  return totalMetrics[name] === 'peak' ? Math.max(one, other) : Math.round((one + other) * 100) / 100;
}

/** The timeline, newest first. */
export const events = {
  columns: {
    time: integer('Time of the latest occurrence, as Unix time in milliseconds.', ({ time }) => time),
    severity: text('"critical", "warning" or "info".', ({ severity }) => severity),
    kind: text(
      'One of: start, reload, provider, stream, loss, node, memory, store, or problem for one that has ended.',
      ({ kind }) => kind,
    ),
    text: text('Description of the event.', ({ text }) => text),
    count: integer('Number of occurrences, each within a minute of the previous one.', ({ count }) => count),
    services: array('The services whose streams were affected, such as "1001" or "3000-3099".', ({ services }) =>
      services.map(rangeKey),
    ),
  },
  all({ core, history }) {
    history?.endedProblems.checkFailures();
    return core.timeline.newest();
  },
  key: (event) => event,
  find: (_, key) => key as TimelineEvent,
} satisfies List<TimelineEvent>;
