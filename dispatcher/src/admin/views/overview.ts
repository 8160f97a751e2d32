import type { AdminContext } from '../context.js';
import type { Moment } from '../query/list.js';
import { counted, durationText, factorText } from '../words.js';
import { nodeTroubles } from './node-problems.js';
import { type Findings, findTroubles, type Trouble, Worst } from './troubles.js';

export interface SentencePart {
  readonly text: string;
  readonly alarm: boolean;
}

/** How everything is, in one sentence and in numbers, and what is wrong, the worst first. */
export interface Overview {
  /** The same for every door: nobody else puts these numbers into words. */
  readonly sentence: string;
  /** The sentence in parts, and whether each is something to look at. */
  readonly parts: readonly SentencePart[];
  /** When this was, ms since 1970. */
  readonly date: number;
  readonly subscribers: number;
  readonly streams: number;
  /** Subscriptions at providers. */
  readonly upstreams: number;
  readonly stale: number;
  /** Requests that wait as nobody provides what they ask for. */
  readonly unserved: number;
  readonly sessions: number;
  /** Sessions for which responses wait. */
  readonly behind: number;
  /** For how long no subscriber has lost anything, ms. */
  readonly noLossMs: number;
  readonly items: readonly Trouble[];
  /** All troubles, also those that are not among `items`. */
  readonly total: number;
}

const summed = ['subscribers', 'streams', 'upstreams', 'stale', 'unserved', 'behind', 'sessions'] as const;
type Sums = Pick<Overview, (typeof summed)[number]>;

/** What one dispatcher has. `lost`: there ever was a gap. */
export type OverviewPart = Sums & Pick<Overview, 'noLossMs' | 'items' | 'total'> & { readonly lost: boolean };

export async function overviewPart(dispatcher: AdminContext): Promise<OverviewPart> {
  const { core, registry, startedAt, cluster } = dispatcher;
  const { troubles, ...found } = await findTroubles(dispatcher, { now: core.now(), date: dispatcher.date() });
  let subscribers = 0;
  let upstreams = 0;
  let streams = registry.streamCount;
  for (const service of registry.allServices()) {
    subscribers += service.subscribers;
    upstreams += service.totals.upstreamCount;
    streams -= service.totals.fromNodes;
  }
  return {
    subscribers,
    streams,
    upstreams,
    ...found,
    sessions: dispatcher.peers.size,
    noLossMs: Math.round(core.now() - (core.lostAt ?? startedAt)),
    lost: core.lostAt !== undefined,
    items: cluster === undefined ? troubles : troubles.map((trouble) => atNode(trouble, cluster.self)),
  };
}

function atNode(trouble: Trouble, node: string): Trouble {
  const { text, command, session } = trouble;
  return {
    ...trouble,
    node,
    text: `at ${node}: ${text}`,
    command: session === undefined ? command : `${command} --node ${node}`,
  };
}

/** @param found of this dispatcher, or of the nodes of its cluster @param silent nodes that have not answered */
export function overviewOf(
  dispatcher: AdminContext,
  found: readonly OverviewPart[],
  silent: ReadonlySet<string> = new Set(),
): Overview {
  const at: Moment = { now: dispatcher.core.now(), date: dispatcher.date() };
  const sum = (name: keyof Sums | 'total') => found.reduce((all, part) => all + part[name], 0);
  const losses = found.filter(({ lost }) => lost).map(({ noLossMs }) => noLossMs);
  const noLossMs = losses.length > 0 ? Math.min(...losses) : Math.max(0, ...found.map((part) => part.noLossMs));
  const numbers = { ...(Object.fromEntries(summed.map((name) => [name, sum(name)])) as Sums), noLossMs };
  const ofNodes = nodeTroubles(dispatcher, silent, at);
  const worst = new Worst();
  for (const trouble of [...ofNodes, ...found.flatMap(({ items }) => items)]) worst.add(trouble);
  const parts = partsOf(numbers, losses.length > 0);
  if (dispatcher.cluster !== undefined) parts.push({ text: `on ${counted(found.length, 'node')}`, alarm: false });
  if (ofNodes.length > 0) parts.push({ text: `${counted(ofNodes.length, 'node')} in trouble`, alarm: true });
  const sentence = parts.map(({ text }) => text).join('; ');
  return { sentence, parts, date: at.date, ...numbers, items: worst.items, total: sum('total') + ofNodes.length };
}

type Numbers = Pick<Overview, 'subscribers' | 'upstreams' | 'stale' | 'noLossMs'> &
  Pick<Findings, 'unserved' | 'behind'>;

/** @param lost whether there ever was a gap */
function partsOf(
  { subscribers, upstreams, stale, unserved, behind, noLossMs }: Numbers,
  lost: boolean,
): SentencePart[] {
  const parts = [{ text: sharingText(subscribers, upstreams), alarm: false }];
  if (stale > 0) parts.push({ text: `${counted(stale, 'source')} stale`, alarm: true });
  if (unserved > 0) parts.push({ text: `${counted(unserved, 'request')} without a provider`, alarm: true });
  if (behind > 0) parts.push({ text: `${counted(behind, 'subscriber')} behind`, alarm: true });
  const recent = lost && noLossMs < 60_000;
  const ago = durationText(noLossMs);
  parts.push({ text: recent ? `last gap ${ago} ago` : `no gap for ${ago}`, alarm: recent });
  return parts;
}

function sharingText(subscribers: number, upstreams: number): string {
  if (subscribers === 0) return 'Nobody subscribes';
  const who = counted(subscribers, 'subscriber');
  if (upstreams === 0) return `${who} without an upstream subscription`;
  const verb = subscribers === 1 ? 'has' : 'share';
  return `${who} ${verb} ${counted(upstreams, 'upstream subscription')}, ${factorText(subscribers, upstreams)}`;
}
