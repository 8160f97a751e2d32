import type { Moment } from '../../core/columns.js';
import type { Severity } from '../../core/timeline.js';
import type { AdminContext } from '../context.js';
import { callsSaved, counted, durationText, sharingText } from '../words.js';
import { mergeProblems, type NodeFindings } from './merged-problems.js';
import { nodeProblems } from './node-problems.js';
import { findProblems, type Scan, type Trouble } from './problems.js';

export interface SentencePart {
  readonly text: string;
  readonly alarm: boolean;
}

/** Health summary of a dispatcher or cluster: one sentence, key figures and the current problems. */
export interface Overview {
  /** One-line summary, shown identically by the console and the CLI. */
  readonly sentence: string;
  /** The summary sentence split into clauses, so that clauses reporting a problem can be highlighted. */
  readonly parts: readonly SentencePart[];
  /** Time of the summary, as Unix time in milliseconds. */
  readonly date: number;
  readonly subscribers: number;
  readonly streams: number;
  /** Number of upstream subscriptions. */
  readonly upstreams: number;
  readonly stale: number;
  /** Number of streams that are waiting for a provider. */
  readonly unserved: number;
  readonly sessions: number;
  /** Number of requests since startup that were served without a new upstream subscription. */
  readonly saved?: number;
  /** Number of responses since startup that subscribers received in excess of those that providers sent. */
  readonly callsSaved?: number;
  /** Severity of the worst problem, or `ok` if there is none. */
  readonly state?: Severity | 'ok';
  /** Number of sessions with a backlog. */
  readonly behind: number;
  /** Time since any subscriber last lost a message, in milliseconds. */
  readonly noLossMs: number;
  readonly items: readonly Trouble[];
  /** Total number of problems, including those omitted from `items`. */
  readonly total: number;
}

const summed = [
  'subscribers',
  'streams',
  'upstreams',
  'stale',
  'unserved',
  'behind',
  'sessions',
  'saved',
  'callsSaved',
] as const;
type Sums = Pick<Overview, (typeof summed)[number]>;

/** One node's figures for the health overview. */
export interface OverviewPart extends Sums, Pick<Overview, 'noLossMs'> {
  /** Whether any subscriber has lost messages since startup. */
  readonly lost: boolean;
  readonly findings: NodeFindings;
}

export async function overviewPart(dispatcher: AdminContext): Promise<OverviewPart> {
  const { core, registry, startedAt, cluster } = dispatcher;
  const scan = await findProblems(dispatcher, { now: core.now(), date: dispatcher.date() });
  const findings = { ...scan.findings, node: cluster?.self };
  let subscribers = 0;
  let upstreams = 0;
  let saved = 0;
  let calls = 0;
  let streams = registry.streamCount;
  for (const service of registry.allServices()) {
    subscribers += service.subscribers;
    upstreams += service.totals.upstreamCount;
    saved += service.totals.shared;
    calls += callsSaved(service.totals.delivered, service.totals.received);
    streams -= service.totals.fromNodes;
  }
  return {
    subscribers,
    streams,
    upstreams,
    saved,
    callsSaved: calls,
    ...scan,
    findings,
    sessions: dispatcher.peers.size,
    noLossMs: Math.round(core.now() - (core.lostAt ?? startedAt)),
    lost: core.lostAt !== undefined,
  };
}

/**
 * Combines the figures of all nodes into the health overview.
 * @param found One set of figures per node.
 * @param silent Nodes that did not respond.
 */
export function overviewOf(
  dispatcher: AdminContext,
  found: readonly OverviewPart[],
  silent: ReadonlySet<string> = new Set(),
): Overview {
  const at: Moment = { now: dispatcher.core.now(), date: dispatcher.date() };
  const sum = (name: keyof Sums) => found.reduce((all, part) => all + (part[name] ?? 0), 0);
  const losses = found.filter(({ lost }) => lost).map(({ noLossMs }) => noLossMs);
  const noLossMs = losses.length > 0 ? Math.min(...losses) : Math.max(0, ...found.map((part) => part.noLossMs));
  const numbers = { ...(Object.fromEntries(summed.map((name) => [name, sum(name)])) as Sums), noLossMs };
  const ofNodes = nodeProblems(dispatcher, silent, at);
  const problemList = mergeProblems(found.map(({ findings }) => findings));
  for (const problem of ofNodes) problemList.add(problem);
  const parts = partsOf(numbers, losses.length > 0);
  if (problemList.items.some(({ kind }) => kind === 'store'))
    parts.push({ text: 'queue store cannot write', alarm: true });
  if (dispatcher.cluster !== undefined) parts.push({ text: `on ${counted(found.length, 'node')}`, alarm: false });
  const troubled = new Set(ofNodes.flatMap(({ node }) => node ?? [])).size;
  if (troubled > 0) parts.push({ text: `${counted(troubled, 'node')} with problems`, alarm: true });
  else if (ofNodes.length > 0) parts.push({ text: counted(ofNodes.length, 'replication problem'), alarm: true });
  const sentence = parts.map(({ text }) => text).join('; ');
  const { items } = problemList;
  return {
    sentence,
    parts,
    state: items[0]?.severity ?? 'ok',
    date: at.date,
    ...numbers,
    items,
    total: problemList.total,
  };
}

type Numbers = Pick<Overview, 'subscribers' | 'streams' | 'upstreams' | 'stale' | 'noLossMs'> &
  Pick<Scan, 'unserved' | 'behind'>;

/**
 * Builds the clauses of the one-line health summary.
 * @param lost Whether any subscriber has lost messages since startup.
 */
function partsOf(numbers: Numbers, lost: boolean): SentencePart[] {
  const { stale, unserved, behind, noLossMs } = numbers;
  const parts = [{ text: subscribersText(numbers), alarm: false }];
  if (stale > 0) parts.push({ text: `${counted(stale, 'stream')} stale`, alarm: true });
  if (unserved > 0) parts.push({ text: `${counted(unserved, 'stream')} without a provider`, alarm: true });
  if (behind > 0) parts.push({ text: `${counted(behind, 'subscriber')} behind`, alarm: true });
  const recent = lost && noLossMs < 60_000;
  const ago = durationText(noLossMs);
  parts.push({ text: recent ? `last gap ${ago} ago` : `no gap for ${ago}`, alarm: recent });
  return parts;
}

function subscribersText(numbers: Numbers): string {
  const { subscribers, upstreams, streams } = numbers;
  if (subscribers === 0) return 'No subscribers';
  const who = counted(subscribers, 'subscriber');
  if (upstreams === 0) return `${who} without an upstream subscription`;
  const verb = subscribers === 1 ? 'has' : 'share';
  // The sentence names the number that the ratio is computed from.
  const shared = streams > upstreams ? counted(streams, 'stream') : counted(upstreams, 'upstream subscription');
  return `${who} ${verb} ${shared}, ${sharingText(numbers)}`;
}
