import { listText } from '../words.js';
import { addFailures, failureProblem, type RecentFailures } from './failure-problems.js';
import { absentText, type Findings, ProblemList, type Trouble, type TroubleKind } from './problems.js';
import { addFindings, keyOfFinding, type ServiceFinding, serviceProblem } from './service-problems.js';
import {
  type AffectedStreams,
  addStreams,
  isSourceOutage,
  kindOf,
  noStreams,
  streamProblem,
} from './stream-problems.js';

/** The findings of a node, or of a standalone dispatcher if `node` is undefined. */
export interface NodeFindings extends Findings {
  readonly node?: string | undefined;
}

/** The kinds of problem for which the same text on several nodes means the same cause. */
const sharedKinds = new Set<TroubleKind>(['away', 'configuration']);

/** One cause, with the nodes that report it. */
interface Merged<T> {
  value: T;
  readonly nodes: Set<string | undefined>;
}

class Causes<T> {
  readonly byKey = new Map<string, Merged<T>>();

  /** Returns the entry of a cause, which starts with `initial`. */
  at(key: string, node: string | undefined, initial: T): Merged<T> {
    const merged = this.byKey.get(key) ?? { value: initial, nodes: new Set() };
    this.byKey.set(key, merged);
    merged.nodes.add(node);
    return merged;
  }
}

/** Lists the findings of all nodes, with one problem for each cause, however many nodes it affects. */
export function mergeProblems(found: readonly NodeFindings[], list = new ProblemList()): ProblemList {
  addServices(found, list);
  const streams = mergeStreams(found);
  for (const { value, nodes } of streams) list.add(atNodes(streamProblem(value), nodes));
  const affected = streams.map(({ value }) => value);
  const named = new Set(affected.flatMap((each) => (kindOf(each) === 'stale' ? absentText(each.provider) : [])));
  const shared = new Causes<Trouble>();
  const failures = new Causes<RecentFailures | undefined>();
  for (const { node, problems, omitted, failures: recent, services } of found) {
    list.total += omitted;
    for (const problem of problems) {
      if (!sharedKinds.has(problem.kind)) list.add(atNodes(problem, new Set([node])));
      else if (!named.has(problem.text)) shared.at(problem.text, node, problem);
    }
    for (const each of recent) {
      if (isExplained(each, affected) || areThrown(each, services)) continue;
      const merged = failures.at(each.name, node, undefined);
      merged.value = merged.value === undefined ? each : addFailures(merged.value, each);
    }
  }
  for (const { value, nodes } of shared.byKey.values()) list.add(atNodes(value, nodes));
  for (const { value, nodes } of failures.byKey.values()) list.add(atNodes(failureProblem(value!), nodes));
  return list;
}

function addServices(found: readonly NodeFindings[], list: ProblemList): void {
  const causes = new Causes<ServiceFinding | undefined>();
  for (const { node, services } of found) {
    for (const finding of services) {
      const merged = causes.at(keyOfFinding(finding), node, undefined);
      merged.value = addFindings(merged.value, finding);
    }
  }
  for (const { value, nodes } of causes.byKey.values()) {
    const overload = causes.byKey.get(keyOfFinding({ ...value!, condition: 'overloaded' }));
    const problem = serviceProblem({ ...value!, queuedFor: overload?.value?.queuedFor });
    if (problem !== undefined) list.add(atNodes(problem, nodes));
  }
}

/** Whether the problems of failing services report these failures. */
function areThrown({ detail, hasOthers, targets }: RecentFailures, services: readonly ServiceFinding[]): boolean {
  if (detail !== 'HANDLER_FAILED' || hasOthers) return false;
  return targets.every(([code]) => services.some(({ from, to, thrown }) => thrown > 0 && code >= from && code <= to));
}

/** Whether the problem of a source's stale streams reports the cause of these failures. */
function isExplained({ name, targets }: RecentFailures, affected: readonly AffectedStreams[]): boolean {
  if (name !== 'source' && name !== 'provider') return false;
  const down = affected.filter(isSourceOutage).flatMap(({ services }) => services);
  return down.length > 0 && targets.every(([code]) => down.some(({ from, to }) => code >= from && code <= to));
}

function mergeStreams(found: readonly NodeFindings[]): Merged<AffectedStreams>[] {
  const causes = new Causes<AffectedStreams>();
  const lost = found.flatMap(({ lostProviders }) => lostProviders).sort((a, b) => a[2] - b[2]);
  const lostLast = new Map(lost.map(([service, label]) => [service, label]));
  /** For each service, the causes that the owners of its streams report. */
  const byService = new Map<number, Set<AffectedStreams>>();
  const all = found.flatMap(({ node, streams }) => streams.map((affected) => ({ node, affected })));
  for (const { node, affected } of all.sort((a, b) => rankOf(a.affected) - rankOf(b.affected))) {
    const { isRelayed, services } = affected;
    const kind = kindOf(affected);
    const { from } = services[0]!;
    const known = [...(byService.get(from) ?? [])];
    if (isRelayed && known.length > 0) {
      const same = known.find((each) => each.counts[kind] > 0 && isSourceOutage(each) === isSourceOutage(affected));
      (same ?? known[0]!).subscribers += affected.subscribers;
      continue;
    }
    // Only the node that lost a provider knows its name, but other nodes may own its streams now.
    const isOrphaned = !isRelayed && (kind === 'unserved' ? known.some(lacksProvider) : lacksProvider(affected));
    const provider = affected.provider || (isOrphaned && lostLast.get(from)) || '';
    const key = provider === '' ? `${kind} ${from} ${isSourceOutage(affected)}` : `provider ${provider}`;
    const { value } = causes.at(key, node, noStreams(provider, isRelayed));
    addStreams(value, affected);
    if (!isRelayed)
      for (const each of services) byService.set(each.from, (byService.get(each.from) ?? new Set()).add(value));
  }
  return [...causes.byKey.values()];
}

const lacksProvider = (affected: AffectedStreams): boolean => kindOf(affected) === 'stale' && !isSourceOutage(affected);

/** Orders streams so that those whose problem may follow from another one come after it. */
const rankOf = (affected: AffectedStreams): number => (affected.isRelayed ? 2 : lacksProvider(affected) ? 0 : 1);

function atNodes(problem: Trouble, nodes: ReadonlySet<string | undefined>): Trouble {
  const names = [...nodes].flatMap((node) => node ?? []).sort();
  if (names.length === 0) return problem;
  const { text, command, session } = problem;
  const node = names[0]!;
  return {
    ...problem,
    ...(names.length === 1 && { node }),
    text: `on ${listText(names)}: ${text}`,
    command: session === undefined ? command : `${command} --node ${node}`,
  };
}
