import { dateOf, type Moment } from '../../core/columns.js';
import { ERROR_SHARE_ADVICE, type Errors, isFaulty } from '../../streams/outcomes/error-share.js';
import type { Faults } from '../../streams/outcomes/outcomes.js';
import { OVERLOAD_REMEDIES, overloadedProvider } from '../../streams/outcomes/overload.js';
import type { Service } from '../../streams/services.js';
import { loadWaitOf } from '../../streams/status/overdue-state.js';
import { onlyAwaitsState } from '../../streams/status/state-wait.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { counted, exactText, shortName } from '../words.js';
import type { Trouble } from './problems.js';
import { shownParams } from './shown-params.js';
import type { CodeRange } from './stream-problems.js';

/** Time after which a load is a warning, unless its `loadWait` is longer, in ms. Until then, it may merely be slow. */
const LOADING_AFTER = 60_000;
/** Time for which a provider is named after its handler has thrown, in ms. */
const NAMED_FOR = 60_000;

/** `slow` and `loading` also apply to values. */
type TableCondition = 'slow' | 'loading' | 'partial';

/** A lasting condition of a service at one node. Nodes exchange this as JSON, with `since` as Unix time in ms or 0. */
export interface ServiceFinding extends CodeRange, Faults {
  /** An overload only explains a failing service. It is a separate finding, because the callers may use other nodes. */
  readonly condition: 'failing' | 'overloaded' | 'errors' | TableCondition;
  /** Number of affected tables that the node owns, and the params of one of them. */
  tables: number;
  params: string;
  subscribers: number;
  /** Whether the streams are values instead of tables, and why one of them is still loading, if that is known. */
  isValue?: boolean | undefined;
  reason?: string | undefined;
  /** Whether a built-in source serves the failing service. */
  hasSource?: boolean | undefined;
  /** Whether the latest unanswered request had no provider. */
  lackedProvider?: boolean | undefined;
  /** A provider whose handler has thrown recently. */
  thrownBy?: string | undefined;
  /** A provider whose request queue is overloaded. */
  queuedFor?: string | undefined;
  /** The errors of a service that answers almost nothing. */
  share?: Omit<Errors, 'since'> | undefined;
}

const summed = ['requests', 'thrown', 'overdue', 'tables', 'subscribers'] as const;

export const keyOfFinding = ({ condition, from, to }: ServiceFinding): string => `${condition} ${from} ${to}`;

function findingOf(
  { definition: { name, from, to } }: Service,
  condition: ServiceFinding['condition'],
): ServiceFinding {
  const counts = { requests: 0, thrown: 0, overdue: 0, tables: 0, subscribers: 0 };
  return { condition, name: shortName(name), from, to, since: 0, params: '', ...counts };
}

export function addFindings(before: ServiceFinding | undefined, more: ServiceFinding): ServiceFinding {
  if (before === undefined) return more;
  const sum = { ...before, since: Math.min(before.since, more.since), params: before.params || more.params };
  for (const name of summed) sum[name] += more[name];
  sum.lackedProvider ||= more.lackedProvider;
  sum.reason ||= more.reason;
  sum.thrownBy ??= more.thrownBy;
  const [one, other] = [before.share, more.share];
  if (one && one.unit === other?.unit)
    sum.share = {
      ...one,
      errors: one.errors + other.errors,
      refusals: one.refusals + other.refusals,
      total: one.total + other.total,
    };
  return sum;
}

/** Finds the services whose requests keep failing, and those with incomplete tables or values. */
export async function findServiceProblems(
  { core, registry, sourceRunners }: AdminContext,
  at: Moment,
): Promise<ServiceFinding[]> {
  const found = new Map<string, ServiceFinding>();
  const add = (more: ServiceFinding) => found.set(keyOfFinding(more), addFindings(found.get(keyOfFinding(more)), more));
  let hasStates = false;
  await core.background.each(registry.allServices(), (service) => {
    const { definition, totals, streams } = service;
    const mayWait = service.hasTables || totals.hasOverdueState || totals.streams.stale > 0;
    hasStates ||= streams > 0 && mayWait;
    const queuedFor = overloadedProvider(service, at.now);
    if (queuedFor !== undefined) add({ ...findingOf(service, 'overloaded'), queuedFor: shortName(queuedFor) });
    const errors = totals.errorShare.exceeded(service, at.now);
    if (errors !== undefined) add({ ...findingOf(service, 'errors'), since: dateOf(errors.since, at), share: errors });
    // A pushed service has no provider that could fail.
    const faults = definition.push ? undefined : totals.outcomes.failing(at.now);
    if (faults === undefined) return undefined;
    const { lastThrown } = totals;
    const hasSource = sourceRunners?.hasSource(definition.from);
    add({
      ...findingOf(service, 'failing'),
      ...faults,
      since: dateOf(faults.since, at),
      hasSource,
      // A source without a runner has a problem of its own.
      lackedProvider: !hasSource && faults.overdue > 0 && totals.lackedProvider,
      thrownBy: lastThrown && at.now - lastThrown.at < NAMED_FOR ? shortName(lastThrown.provider) : undefined,
    });
    return undefined;
  });
  const visit = (stream: Stream) => {
    const condition = conditionOf(stream, at.now);
    if (condition === undefined) return undefined;
    add({
      ...findingOf(stream.service, condition),
      ...(!stream.isNumberedElsewhere && { tables: 1, params: shortName(shownParams(stream)) }),
      ...(condition !== 'partial' && {
        since: dateOf(stream.completeness!.since, at),
        isValue: !stream.isTable,
        reason: stream.completeness!.obstacle,
      }),
      subscribers: stream.subscribers,
    });
    return undefined;
  };
  if (hasStates) await core.background.each(registry.allStreams(), visit);
  return [...found.values()];
}

/** A stream that is stale for another reason has a problem of its own. */
function conditionOf(stream: Stream, now: number): TableCondition | undefined {
  const { completeness, isTable, status } = stream;
  if (completeness === undefined || (status !== 'live' && !onlyAwaitsState(stream))) return undefined;
  const { isLoading, since, obstacle, wait } = completeness;
  // A quiet value that nobody has ever had misleads no reader.
  const isAwaited = (isTable && isLoading) || (wait !== undefined && (obstacle !== '' || wait.isForAll));
  if (isAwaited && now - since >= Math.max(LOADING_AFTER, loadWaitOf(stream))) return 'loading';
  if (obstacle !== '' && now - since >= loadWaitOf(stream)) return 'slow';
  return isTable && stream.history!.isIncomplete ? 'partial' : undefined;
}

/** Returns undefined for an overload, and for copies of tables that their owner does not report. */
export function serviceProblem(finding: ServiceFinding): Trouble | undefined {
  const { condition, name, from, to, since, subscribers, tables, params } = finding;
  const title = `${name} (${from === to ? from : `${from}-${to}`})`;
  const common = { since, subscribers, messages: 0, code: from, lastCode: to };
  if (condition === 'failing') return { ...common, ...failingProblem(title, finding) };
  if (condition === 'errors') return { ...common, ...errorsProblem(title, finding.share!) };
  if (condition === 'overloaded' || tables === 0) return undefined;
  const noun = finding.isValue ? 'value' : 'table';
  const subject = tables === 1 ? `the ${noun} ${title} ${params}`.trimEnd() : `${counted(tables, noun)} of ${title}`;
  const [state, advice] = tableWords[condition === 'slow' ? 'loading' : condition];
  const where = from === to ? `code == ${from}` : `code >= ${from} && code <= ${to}`;
  const text = `${subject} ${tables === 1 ? 'is' : 'are'} ${state}${finding.reason ? `, ${finding.reason}` : ''}`;
  const command = `trunkline streams --where '${where}'`;
  return {
    ...common,
    kind: 'incomplete',
    text,
    advice: finding.isValue ? VALUE_ADVICE : advice,
    where,
    command,
    ...(condition === 'slow' && { severity: 'info' }),
  };
}

const VALUE_ADVICE =
  "Check the provider's log, and that every call of its handler starts by sending the current value.";

const tableWords: Record<'loading' | 'partial', readonly [state: string, advice: string]> = {
  loading: [
    'still loading',
    'Check the provider\'s log, and that its handler calls replace() or loaded() on every path. Set "deadline" to retry a load that hangs.',
  ],
  partial: [
    'incomplete, so new subscribers lack rows',
    'Raise "limits.maxKept", or the number of keys in "keep" if it has one, and reload the configuration. If they suffice, check memory.limit and "keep" at an upstream dispatcher.',
  ],
};

type Wording = Pick<Trouble, 'kind' | 'severity' | 'text' | 'advice' | 'command'>;

function errorsProblem(title: string, share: Omit<Errors, 'since'>): Wording {
  const { unit, errors, total, lastError } = share;
  return {
    kind: 'errors',
    severity: isFaulty(share) ? 'warning' : 'info',
    text: `${title} answers almost nothing: ${exactText(errors)} of ${counted(total, `recent ${unit}`)} failed, the latest with ${lastError}`,
    advice: ERROR_SHARE_ADVICE,
    command: 'trunkline services --sort -errorPercent',
  };
}

function failingProblem(title: string, finding: ServiceFinding): Wording {
  const { requests, thrown, overdue, queuedFor, lackedProvider } = finding;
  const overload = queuedFor === undefined ? '' : `; the request queue for ${queuedFor} has been overloaded`;
  const cause = lackedProvider ? '; the latest of them had no provider' : overload;
  const faults = [
    thrown > 0 && `${exactText(thrown)} ended in HANDLER_FAILED`,
    overdue > 0 && `${exactText(overdue)} got no answer in time`,
  ];
  return {
    kind: 'calls',
    text: `${title} is failing: of ${counted(requests, 'recent request')}, ${faults.filter(Boolean).join(' and ')}${cause}`,
    advice: failingAdvice(finding),
    command: 'trunkline services --sort -errorPercent',
  };
}

function failingAdvice(finding: ServiceFinding): string {
  const { from, thrown, overdue, hasSource, thrownBy, queuedFor, lackedProvider } = finding;
  if (hasSource)
    return `Check the source's last error and budget, and the system behind it. Test it with trunkline sources --try ${from}.`;
  if (lackedProvider)
    return 'Start a provider for this service. If one is running, check that "trunkline providers" lists it, and that it offers this code.';
  if (thrown < overdue && queuedFor !== undefined) return OVERLOAD_REMEDIES;
  if (thrown < overdue)
    return 'Check that the provider is running, and look in its log for what the handler waits for. Set "deadline" to cancel calls that hang. If the handler waits for a small pool, lower "requestWindow".';
  const where = thrownBy === undefined ? '' : `, recently at ${thrownBy}`;
  return `The handler throws${where}. Read the error in the provider's log, because clients do not receive it.`;
}
