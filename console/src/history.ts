import { useEffect, useState } from 'preact/hooks';
import type { ServiceRow } from './rows.js';
import { watchView } from './view.js';

/**
 * Charts cover ten minutes, with one point every two seconds. The dispatcher stores no history, so charts start when
 * the page loads.
 */
const EVERY = '2s';
const POINTS = 300;
/** Maximum number of services for which chart data is recorded. The busiest services are chosen. */
const MAX_SERVICES = 200;

export interface Series {
  /** Unix time in seconds. */
  readonly times: number[];
  readonly in: number[];
  readonly out: number[];
}

const all = new Map<string, Series>();
const watchers = new Set<() => void>();
export const serviceKey = ({ from, to }: Pick<ServiceRow, 'from' | 'to'>): string => `${from}-${to}`;

function add(row: ServiceRow, time: number): void {
  const key = serviceKey(row);
  const series = all.get(key) ?? { times: [], in: [], out: [] };
  series.times.push(time);
  series.in.push(row.messagesIn);
  series.out.push(row.messagesOut);
  if (series.times.length > POINTS) for (const values of Object.values(series)) values.shift();
  // Store a copy, because the chart redraws only when it gets a new object.
  all.set(key, { ...series });
}

/** Records the message rates of services for as long as the page is open. */
export function recordHistory(): void {
  const question = { show: 'services', sort: '-messagesOut', limit: MAX_SERVICES, rates: true };
  let first = true;
  const onAnswer = ({ value }: { readonly value: unknown }) => {
    // Skip the first sample, whose rates are averages since the dispatcher started.
    if (first) {
      first = false;
      return;
    }
    const time = Date.now() / 1000;
    for (const row of (value as { items: ServiceRow[] }).items) add(row, time);
    for (const [key, { times }] of all) if (time - times.at(-1)! > 2 * POINTS) all.delete(key);
    for (const watcher of watchers) watcher();
  };
  watchView(question, EVERY, { onAnswer });
}

/** Returns the message rates of a service over the last ten minutes. */
export function useSeries(key: string): Series | undefined {
  const [series, setSeries] = useState(all.get(key));
  useEffect(() => {
    const watcher = () => setSeries(all.get(key));
    watchers.add(watcher);
    watcher();
    return () => void watchers.delete(watcher);
  }, [key]);
  return series;
}
