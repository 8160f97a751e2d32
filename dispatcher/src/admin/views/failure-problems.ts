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
  /** The part of `count` that can make a routine cause a warning. */
  readonly faults: number;
  /** The first and the latest failure, as Unix time in milliseconds. */
  readonly since: number;
  readonly lastAt: number;
  readonly detail: string;
  /** The affected services and queues, each as its code and title. */
  readonly targets: readonly (readonly [code: number, title: string])[];
  /** Whether `count` includes failures that concern none of the targets. */
  readonly hasOthers: boolean;
  /** The title of the service or queue of the latest failure, if it has one. */
  readonly lastTarget?: string | undefined;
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
    const codes = series.recentCodes(at.now);
    const targets = codes.map(({ code }) => [code, titleOf(dispatcher, code)] as const);
    const hasOthers = codes.reduce((sum, each) => sum + each.count, 0) < count;
    const lastTarget = targets.find(([code]) => code === series.lastCode)?.[1];
    const detail = series.detail.slice(0, MAX_DETAIL).toWellFormed();
    const [faults, since] = [series.recentFaults(at.now), dateOf(series.since, at)];
    return [{ name, cause, count, faults, since, lastAt, detail, targets, hasOthers, lastTarget }];
  });
}

/** Combines the failures of one cause on two nodes. */
export function addFailures(a: RecentFailures, b: RecentFailures): RecentFailures {
  const targets = [...new Map([...a.targets, ...b.targets])];
  const sums = { count: a.count + b.count, since: Math.min(a.since, b.since), hasOthers: a.hasOthers || b.hasOthers };
  return { ...(b.lastAt > a.lastAt ? b : a), ...sums, faults: a.faults + b.faults, targets };
}

export function failureProblem(failures: RecentFailures): Trouble {
  const { name, cause, count, since, detail, targets, hasOthers, lastTarget } = failures;
  const subjects = [...targets.map(([, title]) => title), ...(hasOthers && targets.length > 0 ? ['others'] : [])];
  const where = subjects.length === 0 ? '' : `${listText(subjects)}: `;
  const latest = subjects.length > 1 && lastTarget !== undefined ? `latest, for ${lastTarget}: ` : 'latest: ';
  const why = detail === '' ? '' : ` (${count > 1 ? latest : ''}${detail})`;
  return {
    kind: 'failure',
    cause: name,
    severity: cause.isRoutine && failures.faults < ROUTINE_LIMIT ? 'info' : cause.severity,
    text: `${where}${counted(count, ...cause.what)}${why}`,
    since,
    subscribers: 0,
    messages: 0,
    advice: cause.advice,
    command: `trunkline ${cause.command ?? 'status'}`,
    ...(subjects.length === 1 && { code: targets[0]![0] }),
  };
}

function titleOf({ queues, registry }: AdminContext, code: number): string {
  const queue = queues.entry(code)?.declaration;
  if (queue !== undefined) return queueTitle(queue);
  const service = registry.service(code);
  return service === undefined ? `code ${code}` : `${shortName(service.definition.name)} (${code})`;
}
