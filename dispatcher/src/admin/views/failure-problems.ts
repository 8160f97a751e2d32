import { dateOf, type Moment } from '../../core/columns.js';
import type { FailureCause, FailureName } from '../../core/failure-causes.js';
import type { AdminContext } from '../context.js';
import { counted, listText, shortName } from '../words.js';
import type { Trouble } from './problems.js';
import { queueTitle } from './queue-problems.js';

/** Number of routine failures in one series from which they are a warning. */
const ROUTINE_LIMIT = 10;
const MAX_DETAIL = 200;

/** The current series of failures of one cause. Nodes exchange this as JSON, and may know different causes. */
export interface RecentFailures {
  readonly name: FailureName;
  readonly cause: FailureCause;
  readonly count: number;
  /** The first and the latest failure, as Unix time in milliseconds. */
  readonly since: number;
  readonly lastAt: number;
  readonly detail: string;
  /** The affected services and queues, each as its code and title. */
  readonly targets: readonly (readonly [code: number, title: string])[];
}

/**
 * Returns the recent rejections, losses and failures by cause.
 * @param explained The causes that another problem reports already.
 */
export function recentFailures(
  dispatcher: AdminContext,
  at: Moment,
  explained: ReadonlySet<FailureName>,
): RecentFailures[] {
  const { lastCompleted = 0 } = dispatcher.queues.backups;
  return dispatcher.core.failures.all().flatMap((series) => {
    const { name, cause, count } = series;
    if (!series.isRecent(at.now) || explained.has(name)) return [];
    const lastAt = dateOf(series.lastAt, at);
    if (name === 'backup' && lastCompleted >= lastAt) return [];
    const targets = series.recentCodes(at.now).map((code) => [code, titleOf(dispatcher, code)] as const);
    const detail = series.detail.slice(0, MAX_DETAIL).toWellFormed();
    return [{ name, cause, count, since: dateOf(series.since, at), lastAt, detail, targets }];
  });
}

/** Combines the failures of one cause on two nodes. */
export function addFailures(a: RecentFailures, b: RecentFailures): RecentFailures {
  const targets = [...new Map([...a.targets, ...b.targets])];
  return { ...(b.lastAt > a.lastAt ? b : a), count: a.count + b.count, since: Math.min(a.since, b.since), targets };
}

export function failureProblem({ name, cause, count, since, detail, targets }: RecentFailures): Trouble {
  const where = targets.length === 0 ? '' : `${listText(targets.map(([, title]) => title))}: `;
  const why = detail === '' ? '' : ` (${count > 1 ? 'latest: ' : ''}${detail})`;
  return {
    kind: 'failure',
    cause: name,
    severity: cause.isRoutine && count < ROUTINE_LIMIT ? 'info' : cause.severity,
    text: `${where}${counted(count, ...cause.what)}${why}`,
    since,
    subscribers: 0,
    messages: 0,
    advice: cause.advice,
    command: `trunkline ${cause.command ?? 'status'}`,
    ...(targets.length === 1 && { code: targets[0]![0] }),
  };
}

function titleOf({ queues, registry }: AdminContext, code: number): string {
  const queue = queues.entry(code)?.declaration;
  if (queue !== undefined) return queueTitle(queue);
  const service = registry.service(code);
  return service === undefined ? `code ${code}` : `${shortName(service.definition.name)} (${code})`;
}
