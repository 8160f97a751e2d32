import { dateOf, type Moment } from '../../core/columns.js';
import type { FailureName } from '../../core/failure-causes.js';
import { type Severity, severities } from '../../core/timeline.js';
import type { Peer } from '../../peers/peer.js';
import type { StoreStatus } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import { bytesText, counted, shortName } from '../words.js';
import { addAuthorizerProblems } from './authorization.js';
import { addCertificateProblems, addConfigurationProblems } from './configuration-problems.js';
import { type RecentFailures, recentFailures } from './failure-problems.js';
import { linkProblems } from './link-problems.js';
import { memoryProblem } from './memory-problem.js';
import { addQueueProblems } from './queue-problems.js';
import { findServiceProblems, type ServiceFinding } from './service-problems.js';
import { findStreamProblems, type StreamFindings } from './stream-problems.js';

/**
 * Maximum number of problems in an overview. The most severe problems are listed.
 * @limit Listed problems | {count} | The least severe are left out.
 */
export const MAX_PROBLEMS = 100;
/** Time for which message loss is still reported after the subscriber has caught up, in milliseconds. */
const LOSS_SHOWN = 60_000;

/** Problem kinds, in the order in which problems of the same severity are listed. */
export const kinds = [
  'store',
  'damaged',
  'memory',
  'node',
  'link',
  'audit',
  'configuration',
  'orphaned',
  'authorizer',
  'stale',
  'unserved',
  'calls',
  'errors',
  'unanswered',
  'incomplete',
  'away',
  'behind',
  'failure',
  'full',
  'stuck',
  'failing',
  'unread',
  'dead',
  'backlog',
] as const;
export type TroubleKind = (typeof kinds)[number];

/** Critical means that data is lost or an operation is unavailable. A kind that is not listed here is a warning. */
const usualSeverities: Partial<Record<TroubleKind, Severity>> = {
  store: 'critical',
  damaged: 'critical',
  memory: 'critical',
  node: 'critical',
  audit: 'critical',
  authorizer: 'critical',
  stale: 'critical',
  unread: 'info',
  backlog: 'info',
};

export const usualSeverity = (kind: TroubleKind): Severity => usualSeverities[kind] ?? 'warning';

/** A problem listed in the overview, with its impact and a suggested remedy. */
export interface Trouble {
  readonly kind: TroubleKind;
  /** Always set in the overview. Where a problem is created, an omitted severity is the usual one of its kind. */
  readonly severity?: Severity;
  /** For the kind `failure`, the label `cause` of `trunkline_failures_total`. */
  readonly cause?: string;
  readonly text: string;
  /** Start of the problem, as Unix time in milliseconds, or 0 if unknown. */
  readonly since: number;
  /** Number of affected subscribers. */
  readonly subscribers: number;
  /** Number of affected queue messages. */
  readonly messages: number;
  readonly advice: string;
  /** CLI command that shows details or fixes the problem. It never consumes or deletes messages. */
  readonly command: string;
  /** Filter expression that selects the affected streams in the "streams" view. */
  readonly where?: string;
  /** Affected service code. This field and the following ones tell the console which object to link to or act on. */
  readonly code?: number;
  /** If the problem concerns a whole service, the end of its range, which begins at `code`. */
  readonly lastCode?: number;
  readonly line?: number;
  readonly session?: number;
  /** The `instance` of that session. */
  readonly instance?: number;
  readonly group?: string;
  /** Affected node, in a cluster. */
  readonly node?: string;
}

/** Collects the most severe problems and counts all problems. */
export class ProblemList {
  total = 0;
  private readonly kept: Trouble[] = [];

  /** @param onOmitted Receives the problems for which the list has no room. */
  constructor(private readonly onOmitted?: (problem: Trouble) => void) {}

  add(problem: Trouble): void {
    this.total++;
    this.kept.push({ ...problem, severity: problem.severity ?? usualSeverity(problem.kind) });
    if (this.kept.length >= 2 * MAX_PROBLEMS) this.cut();
  }

  private cut(): void {
    this.kept.sort(
      (a, b) =>
        severities.indexOf(a.severity!) - severities.indexOf(b.severity!) ||
        kinds.indexOf(a.kind) - kinds.indexOf(b.kind) ||
        b.subscribers - a.subscribers ||
        b.messages - a.messages ||
        a.since - b.since,
    );
    for (const problem of this.kept.splice(MAX_PROBLEMS)) this.onOmitted?.(problem);
  }

  get items(): readonly Trouble[] {
    this.cut();
    return this.kept;
  }
}

/** The problems of one dispatcher. Those that several nodes may share are not worded yet. */
export interface Findings extends Pick<StreamFindings, 'streams' | 'lostProviders'> {
  readonly problems: readonly Trouble[];
  /** Number of further problems, which are less severe. */
  readonly omitted: number;
  readonly failures: readonly RecentFailures[];
  readonly services: readonly ServiceFinding[];
}

/** The result of scanning a dispatcher for problems. */
export interface Scan {
  readonly findings: Findings;
  /** Number of streams whose provider is unresponsive or disconnected. */
  readonly stale: number;
  /** Number of streams that are waiting for a provider. */
  readonly unserved: number;
  /** Number of sessions with a backlog. */
  readonly behind: number;
}

/** Scans the dispatcher for problems, in time slices so that message delivery continues. */
export async function findProblems(
  dispatcher: AdminContext,
  at: Moment,
  problemList = new ProblemList(),
): Promise<Scan> {
  const { core, queues, cluster } = dispatcher;
  const explained = new Set<FailureName>();
  const store = await queues.committer.health.status();
  if (store !== undefined && store.state !== 'ok') {
    problemList.add(storeProblem(store));
    explained.add('store');
  }
  if (queues.damages.length > 0) problemList.add(damageProblem(queues.damages));
  if (core.memory.alarm || core.memory.isLow || core.memory.refusesStreams)
    problemList.add(memoryProblem(dispatcher, at));
  if (core.memory.retained.isExhausted) explained.add('evicted_keys');
  const auditError = core.audit.fileError();
  if (auditError !== undefined) {
    problemList.add(auditProblem(auditError));
    explained.add('audit');
  }
  const { state, replica } = cluster?.nodes().find(({ self }) => self) ?? {};
  if (state === 'alone' || state === 'joining') explained.add('cluster');
  if (replica?.error) explained.add('replication');
  for (const problem of linkProblems(dispatcher, at)) problemList.add(problem);
  const { stale, unserved, ...ofStreams } = await findStreamProblems(dispatcher, at);
  const services = await findServiceProblems(dispatcher, at);
  await addAuthorizerProblems(dispatcher, problemList, at);
  addAbsent(dispatcher, problemList);
  addUnattended(dispatcher, problemList, at);
  const behind = await addSessions(dispatcher, problemList, at);
  await addConfigurationProblems(dispatcher, problemList);
  await addCertificateProblems(dispatcher, problemList);
  await addQueueProblems(dispatcher, problemList, at, MAX_PROBLEMS);
  const failures = recentFailures(dispatcher, at, explained);
  const { items: problems, total } = problemList;
  return {
    findings: { problems, omitted: total - problems.length, ...ofStreams, failures, services },
    stale,
    unserved,
    behind,
  };
}

function auditProblem(error: string): Trouble {
  return {
    kind: 'audit',
    text: `the audit file cannot be written: ${error}`,
    since: 0,
    subscribers: 0,
    messages: 0,
    advice: 'Free disk space, or correct "access.audit.file" or its permissions and reload the configuration.',
    command: 'trunkline reload',
  };
}

function damageProblem(damages: readonly { readonly message: string }[]): Trouble {
  return {
    kind: 'damaged',
    text: `${counted(damages.length, 'part')} of the queue store could not be read at startup: ${damages[0]!.message}`,
    since: 0,
    subscribers: 0,
    messages: 0,
    advice: "The dispatcher's log names the queues. Purge them or restore a backup, then restart the dispatcher.",
    command: 'trunkline queues',
  };
}

function storeProblem({ state, error }: StoreStatus): Trouble {
  return {
    kind: 'store',
    text: `the queue store cannot write: ${state === 'full' ? 'STORE_FULL' : 'STORE_FAILED'} ${error}`.trimEnd(),
    since: 0,
    subscribers: 0,
    messages: 0,
    advice: 'Publishing is rejected until the store can write again. Check whether the disk is full or read-only.',
    command: 'trunkline queues',
  };
}

export const absentText = (label: string): string => `provider ${shortName(label)} is not connected`;

/** Adds a problem for each provider in the configuration that is disconnected, even if another one has taken over. */
function addAbsent({ statics }: AdminContext, problemList: ProblemList): void {
  for (const { up, label, versionConflict } of statics.all()) {
    if (up) continue;
    problemList.add({
      kind: 'away',
      text: versionConflict || absentText(label),
      since: 0,
      subscribers: 0,
      messages: 0,
      advice: versionConflict
        ? 'The edge keeps trying, and connects as soon as the central dispatcher has been upgraded.'
        : 'The dispatcher keeps trying to connect. Check that the provider is running and listens on this address.',
      command: 'trunkline providers',
    });
  }
}

/** Adds a problem for each source without a runner, even before anybody subscribes to it. */
function addUnattended({ sourceRunners }: AdminContext, problemList: ProblemList, at: Moment): void {
  for (const { name, codes, missingSince } of sourceRunners?.coverage ?? []) {
    if (missingSince === undefined) continue;
    problemList.add({
      kind: 'away',
      text: `source ${shortName(name)} has no runner`,
      since: dateOf(missingSince, at),
      subscribers: 0,
      messages: 0,
      advice: 'Start "trunkline sources" for it. "trunkline check" says why a dispatcher does not run a source itself.',
      command: 'trunkline providers',
      code: codes[0]!,
    });
  }
}

/** Adds a problem for each slow session, and returns the number of sessions with a backlog. */
async function addSessions({ core, peers }: AdminContext, problemList: ProblemList, at: Moment): Promise<number> {
  let behind = 0;
  await core.background.each(peers.values(), (peer) => {
    const { waitingBytes, lostAt } = peer;
    if (waitingBytes > 0) behind++;
    if (waitingBytes > 0 || (lostAt !== undefined && at.now - lostAt < LOSS_SHOWN)) {
      problemList.add(slowSession(peer, waitingBytes, at));
    }
    return undefined;
  });
  return behind;
}

function backlogAdvice({ lateAnswers, isSilent }: Peer): string {
  if (isSilent) return 'The client is asleep, blocked or offline. Its session times out unless it responds again.';
  return lateAnswers?.outbox?.waiting
    ? 'Answers overload the link to the client. Make fewer calls or smaller answers, or add bandwidth.'
    : 'The client\'s handlers or connection are too slow. Reduce its load with a filter or the return handler "latest".';
}

function slowSession(peer: Peer, waitingBytes: number, at: Moment): Trouble {
  const { id, lost, behindSince, lostAt } = peer;
  const name = shortName(peer.name);
  const isBehind = waitingBytes > 0;
  const [state, severity] = peer.isSilent ? (['unresponsive', 'info'] as const) : (['behind', 'warning'] as const);
  return {
    kind: 'behind',
    severity: lostAt !== undefined && at.now - lostAt < LOSS_SHOWN ? 'critical' : severity,
    text: isBehind
      ? `${name} is ${state}: ${bytesText(waitingBytes)} backlog${lost > 0 ? `, ${counted(lost, 'response')} lost` : ''}`
      : `${name}: ${counted(lost, 'response')} lost`,
    since: dateOf(behindSince ?? lostAt ?? at.now, at),
    subscribers: 1,
    messages: 0,
    advice: isBehind
      ? backlogAdvice(peer)
      : 'The client was too slow, or it reconnected and the responses that it had missed were not kept.',
    command: `trunkline session ${id}`,
    session: id,
    instance: peer.core.instances.of(peer),
  };
}
