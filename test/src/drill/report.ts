import { allowanceFor } from './allowances.js';
import { append, type Entry, type Ledger } from './ledger.js';
import { failed, lost, PROMISES, repeated, restarted, seconds, type Violation } from './promises.js';

interface Interruption {
  readonly workload: string;
  readonly from: number;
  readonly at: number;
}

/** The workloads that have a column of their own. */
const COLUMNS = { table: 'streams/table', call: 'streams/call', push: 'push/inbox', job: 'queues/job' };

/** Returns the periods in which a view was not live, a reader or queue was silent, or an operation waited. */
function* interruptions(ledger: Ledger): Iterable<Interruption> {
  for (const reader of ledger.all('opened')) {
    const isView = reader.workload === COLUMNS.table;
    let from: number | undefined;
    for (const entry of ledger.history(reader)) {
      if (entry.type !== (isView ? 'status' : 'received')) continue;
      if (from !== undefined) yield { ...entry, from };
      if (entry.type === 'status') from = entry.state === 'stale' ? (from ?? entry.at) : undefined;
      else from = entry.at;
    }
  }
  for (const end of ledger.all('ended')) yield { ...end, from: ledger.last('began', end)!.at };
  for (const message of ledger.all('confirmed')) {
    const run = ledger.history(message).find(({ type }) => type === 'processed');
    const from = (ledger.last('began', message) ?? message).at + message.dueMs;
    if (run !== undefined) yield { ...run, from };
  }
}

/** Returns a table with one row per event. */
export function figures(ledger: Ledger): string {
  const counted = {
    lost: lost(ledger),
    twice: [...repeated(ledger), ...restarted(ledger)],
    gaps: ledger.all('gap'),
    failed: failed(ledger),
    cmds: ledger.all('executed'),
  };
  const waits = new Map<Entry, Interruption[]>();
  // A period of silence begins with the last message before the event.
  for (const each of interruptions(ledger)) append(waits, ledger.eventAt(Math.min(each.at, each.from + 3000)), each);
  const rows = ledger.all('event').map((event) => {
    const sorted = (waits.get(event) ?? []).sort((a, b) => b.at - b.from - (a.at - a.from));
    const length = (each?: Interruption) => (each === undefined ? '-' : seconds(each.at - each.from));
    return [
      event.id,
      ...Object.values(counted).map((list) => String(list.filter(({ at }) => ledger.eventAt(at) === event).length)),
      ...Object.values(COLUMNS).map((name) => length(sorted.find(({ workload }) => workload === name))),
      `${length(sorted[0]).padStart(9)} ${sorted[0]?.workload ?? ''}`,
    ];
  });
  return [['event', ...Object.keys(counted), ...Object.keys(COLUMNS), '  longest interruption (s)'], ...rows]
    .map(([name, ...cells]) => name!.padEnd(30) + cells.map((cell) => cell.padStart(7)).join(''))
    .join('\n');
}

/** Returns one line for each workload of commands. */
export function commandTotals(ledger: Ledger): string[] {
  const workloads = new Set(ledger.all('began').map(({ workload }) => workload));
  const counted = {
    sent: ledger.all('began'),
    started: ledger.all('executed'),
    'retryable errors': ledger.all('declined'),
    'unknown outcomes': ledger.all('ended').filter(({ code, error }) => `${code} ${error}`.includes('OUTCOME_UNKNOWN')),
  };
  const totalsOf = (name: string) =>
    Object.entries(counted).map(([what, list]) => `${list.filter(({ workload }) => workload === name).length} ${what}`);
  return [...workloads]
    .filter((name) => name.endsWith('-command'))
    .map((name) => `${name}: ${totalsOf(name).join(', ')}`);
}

/** Returns one line for each workload of the ordered queue. */
export function orderTotals(ledger: Ledger): string[] {
  const count = (type: Entry['type'], name: string) =>
    ledger.all(type).filter(({ workload }) => workload === name).length;
  return [...new Set(ledger.all('enqueued').map(({ workload }) => workload))].map(
    (name) =>
      `${name}: ${count('confirmed', name)} jobs, ${count('running', name)} runs, ${count('settled', name)} accepted outcomes`,
  );
}

/** Returns the number of removals, and one line for each way in which the users of teams get data. */
export function teamTotals(ledger: Ledger): string[] {
  const confirmed = ledger.all('removed').filter(({ isConfirmed }) => isConfirmed).length;
  if (confirmed === 0) return [];
  const entries = [...ledger.all('shown'), ...ledger.all('granted'), ...ledger.all('refused')];
  const countsOf = (list: readonly Entry[]) =>
    [...Map.groupBy(list, ({ type }) => type)].map(([type, { length }]) => `${length} ${type}`);
  return [
    `teams: ${confirmed} removals, ${ledger.all('removed').length - confirmed} unconfirmed invalidations`,
    ...[...Map.groupBy(entries, ({ what }) => what)].map(
      ([what, list]) => `teams, ${what}: ${countsOf(list).join(', ')}`,
    ),
  ];
}

/** Returns one line for each workload of the crowd and each admin call, with its outcomes during the overload. */
export function overloadTotals(ledger: Ledger): string[] {
  const [from, to] = [ledger.all('overloaded')[0]?.at ?? 0, ledger.all('relieved')[0]?.at ?? 0];
  const outcomes = new Map<string, string[]>();
  for (const { workload, at, error } of ledger.all('ended')) {
    if (at < from || at > to || !/^admin\/|\/bulk-/.test(workload)) continue;
    append(outcomes, workload, error === undefined ? 'succeeded' : / 429 /.test(error) ? 'refused' : 'failed');
  }
  return [...outcomes].map(([name, all]) => {
    const counts = ['succeeded', 'refused', 'failed'].map(
      (kind) => `${all.filter((each) => each === kind).length} ${kind}`,
    );
    return `${name} during the overload: ${counts.join(', ')}`;
  });
}

/** Returns one line for each event, workload and kind of violation. */
export function verdict(ledger: Ledger, deployment: string, violations: readonly Violation[]) {
  const groups = new Map<string, Violation[]>();
  for (const each of violations.toSorted((a, b) => a.at - b.at)) {
    const page = allowanceFor(each, ledger, deployment)?.page;
    append(groups, `${ledger.eventAt(each.at).at} ${each.workload} ${each.kind} ${page}`, each);
  }
  const lines = { allowed: [] as string[], broken: [] as string[] };
  for (const group of groups.values()) {
    const first = group[0]!;
    const event = ledger.eventAt(first.at);
    const allowance = allowanceFor(first, ledger, deployment);
    const what = `${event.id} +${seconds(first.at - event.at)} s: ${first.workload}, ${group.length} ${first.kind}`;
    if (allowance === undefined) lines.broken.push(`BROKEN "${PROMISES[first.kind]}" ${what}: ${first.detail}`);
    else lines.allowed.push(`allowed by ${allowance.page}: ${what}`);
  }
  return lines;
}
