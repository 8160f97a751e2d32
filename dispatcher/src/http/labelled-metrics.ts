import type { Columns, Moment } from '../core/columns.js';
import { label, type MetricSample, type MetricsText, type MetricType } from './metrics-text.js';

/** Maximum number of services, queues or groups that get their own label value. */
export const MAX_LABELS = 1000;
/** Label value under which the services or queues beyond `MAX_LABELS` are summed. */
export const OTHERS = '(others)';
/** Label value under which exclusive and server-named AMQP queues are summed. */
export const TEMPORARY = '(temporary)';

/** Definition of a per-service or per-queue metric. */
export type Metric<T> = readonly [
  name: string,
  type: MetricType,
  labels: string,
  help: string,
  value: (of: T, at: Moment) => number,
  /** `isSparse` omits the series while it is 0. */
  options?: { readonly suffix?: MetricSample[2]; readonly isSparse?: boolean },
];

/** Returns the metrics that the columns of an admin list declare. */
export function metricsOf<Row>(columns: Columns<Row>): Metric<Row>[] {
  return Object.values(columns).flatMap(({ metric, description, value }): Metric<Row>[] => {
    if (metric === undefined) return [];
    const { help = description, divisor = 1 } = metric;
    const labels = metric.label === undefined ? '' : label(...metric.label);
    const read = (row: Row, at: Moment) => (value(row, at) as number) / divisor;
    return [
      'gauge' in metric ? [metric.gauge, 'gauge', labels, help, read] : [metric.counter, 'counter', labels, help, read],
    ];
  });
}

/**
 * Returns a function that assigns label values, given the names that get their own. Duplicate names get the service code
 * appended, because series must be unique.
 */
export function labelsFor(names: Iterable<string>): (name: string, code: string) => string {
  const seen = new Set([OTHERS, TEMPORARY]);
  const duplicates = new Set<string>();
  for (const name of names) (seen.has(name) ? duplicates : seen).add(name);
  return (name, code) => (duplicates.has(name) ? `${name} (${code})` : name);
}

/**
 * The values of a set of metrics by label, kept from one scrape to the next. Gauges are summed over the objects that
 * currently have the label. Counters accumulate increases, so they do not fall when an object is deleted or gets
 * another label.
 */
export class LabelledMetrics<T> {
  /** Values by label value, least recently used first. Holds up to `MAX_LABELS` label values that are out of use. */
  private readonly series = new Map<string, number[]>();
  /** The counter values of each service or queue at the previous scrape. */
  private readonly counted = new WeakMap<object, number[]>();
  /** The label values of the current scrape. */
  private readonly used = new Set<string>();

  constructor(
    private readonly labelName: string,
    private readonly metrics: readonly Metric<T>[],
  ) {}

  /** Starts a scrape. */
  begin(): void {
    const pooled = [OTHERS, TEMPORARY].filter((name) => this.used.has(name));
    this.used.clear();
    for (const name of pooled) this.use(name);
  }

  /** @param identity The object that owns the counters. A new object means that the counters restarted from zero. */
  add(name: string, source: T, identity: object, at: Moment): void {
    const sums = this.use(name);
    let counted = this.counted.get(identity);
    for (let index = 0; index < this.metrics.length; index++) {
      const metric = this.metrics[index]!;
      const value = metric[4](source, at);
      const before = counted?.[index] ?? 0;
      if (metric[1] === 'gauge') sums[index]! += value;
      else if (value > before) {
        sums[index]! += value - before;
        if (counted === undefined) {
          counted = this.metrics.map(() => 0);
          this.counted.set(identity, counted);
        }
        counted[index] = value;
      }
    }
  }

  private use(name: string): number[] {
    const known = this.series.get(name);
    if (this.used.has(name)) return known!;
    const sums = this.metrics.map(([, type], index) => (type !== 'gauge' ? (known?.[index] ?? 0) : 0));
    this.used.add(name);
    this.series.delete(name);
    this.series.set(name, sums);
    return sums;
  }

  /** Ends the scrape and writes its samples. */
  write(text: MetricsText): void {
    const { metrics, series, used } = this;
    for (const name of series.keys()) {
      if (series.size <= used.size + MAX_LABELS) break;
      series.delete(name);
    }
    const labelled = [...used].map((name) => [label(this.labelName, name), series.get(name)!] as const);
    for (let first = 0; first < metrics.length;) {
      const [name, type, , help] = metrics[first]!;
      const samples: MetricSample[] = [];
      let end = first;
      while (metrics[end]?.[0] === name) end++;
      for (const [own, sums] of labelled) {
        for (let index = first; index < end; index++) {
          const [, , more, , , options] = metrics[index]!;
          if (options?.isSparse && sums[index] === 0) continue;
          samples.push([more === '' ? own : `${own},${more}`, sums[index]!, options?.suffix]);
        }
      }
      text.add(`trunkline_${name}`, type, help, samples);
      first = end;
    }
  }
}
