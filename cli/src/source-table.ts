import type { payload } from '@trunkline/proto/internal';
import type { ViewRow } from './columns.js';
import { table } from './table.js';

type Row = payload.SourceFigures & { readonly provider: unknown; readonly standby?: boolean; readonly pace?: number };

const ifHttp = (value: (row: Row) => unknown) => (row: Row) => (row.kind === 'http' ? value(row) : undefined);
const intervalText = (ms: number): string => (ms < 10_000 ? `${ms}ms` : `${Math.round(ms / 1000)}s`);

const columns: Readonly<Record<string, (row: Row) => unknown>> = {
  SOURCE: ({ name }) => name,
  KIND: ({ kind }) => kind,
  PROVIDER: ({ provider, standby }) => (standby ? `${provider} (standby)` : provider),
  STREAMS: ({ streams }) => streams,
  STALE: ({ stale }) => stale,
  REQUESTS: ({ requests }) => requests,
  'NOT MODIFIED': ifHttp(({ notModified, requests }) => `${Math.round((100 * notModified) / Math.max(1, requests))}%`),
  'BUDGET LEFT': ifHttp(({ budgetLeft }) => budgetLeft),
  PACE: ifHttp(({ pace, standby }) => (pace === undefined || standby ? undefined : `${pace}%`)),
  INTERVAL: ({ intervalMs }) => (intervalMs === 0 ? undefined : intervalText(intervalMs)),
  CONNECTIONS: ({ connections }) => connections,
  UNMATCHED: ({ unmatched }) => unmatched,
  ERRORS: ({ errors }) => errors,
  'LAST ERROR': ({ lastError }) => lastError,
};

/** Formats the sources in the rows of the `providers` view, after an empty line. Returns no lines if there are none. */
export function sourceTable(providers: readonly ViewRow[]): string[] {
  const rows = providers.flatMap(({ name, sources = [] }) =>
    (sources as payload.SourceFigures[]).map((figures) => ({ ...figures, provider: name })),
  );
  const cells = rows.map((row) => Object.values(columns).map((cell) => cell(row)));
  return rows.length === 0 ? [] : ['', ...table(Object.keys(columns), cells)];
}
