import type { GridAnswer } from './grid.js';
import type { Route } from './route.js';
import type { EventRow, HistoryAnswer, Metric, Points } from './rows.js';
import { useView } from './view.js';

export const ranges = ['10m', '1h', '6h', '24h'] as const;
const MAX_EVENTS = 50;
const RECENT_POINTS = 4;

/** The recorded metrics of one object. `times` are Unix times in seconds. */
export interface Recording {
  readonly times: readonly number[];
  readonly metrics: Partial<Record<Metric, Points>>;
  /** Cluster nodes whose history is not included. */
  readonly missing: readonly string[] | undefined;
}

export const rangeOf = ({ query }: Route): string => ranges.find((range) => range === query.get('range')) ?? '1h';

/** Returns the history of "total", a service or a queue. It starts at the first recorded point, so that charts are full. */
export function useRecording(of: string, range: string): Recording | undefined {
  const { answer } = useView<HistoryAnswer & Pick<Recording, 'missing'>>({ show: 'history', of, range }, '5s');
  const all = answer?.items[of];
  if (answer === undefined || all === undefined) return undefined;
  let recording = recordings.get(answer);
  if (recording === undefined) {
    const [points = []] = Object.values(all);
    const found = points.findIndex((value) => value !== null);
    const first = found < 0 ? points.length : found;
    recording = {
      times: points.slice(first).map((_, index) => (answer.start + (first + index) * answer.step) / 1000),
      metrics: Object.fromEntries(Object.entries(all).map(([name, values]) => [name, values.slice(first)])),
      missing: answer.missing,
    };
    recordings.set(answer, recording);
  }
  return recording;
}

/** Each answer is converted once, because a chart redraws whenever it gets a new object. */
const recordings = new WeakMap<HistoryAnswer, Recording>();

/** Returns the most recent value of a metric. An older one does not count, as the latency of a service that now hangs. */
export function latest(recording: Recording | undefined, metric: Metric): number | undefined {
  return recording?.metrics[metric]?.slice(-RECENT_POINTS).findLast((value) => value !== null) ?? undefined;
}

/** Returns the newest events of the whole dispatcher, and those that affected the service with this key. */
export function useServiceEvents(key: string): readonly EventRow[] | undefined {
  return useEvents(`!(kind in ["provider", "stream", "loss", "problem"]) || "${key}" in services`)?.items;
}

/** Returns the newest events, or the newest that match a filter. */
export function useEvents(where = ''): GridAnswer<EventRow> | undefined {
  return useView<GridAnswer<EventRow>>({ show: 'events', sort: '-time', where, limit: MAX_EVENTS }, '2s').answer;
}
