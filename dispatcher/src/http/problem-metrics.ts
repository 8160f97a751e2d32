import type { AdminContext } from '../admin/context.js';
import { rangeKey } from '../admin/history/history.js';
import { mergeProblems } from '../admin/views/merged-problems.js';
import { nodeProblems } from '../admin/views/node-problems.js';
import { findProblems, kinds, ProblemList, type Trouble, usualSeverity } from '../admin/views/problems.js';
import { label, type MetricsText } from './metrics-text.js';

const labelsOf = (kind: string, severity: string, service = ''): string =>
  `${label('kind', kind)},${label('severity', severity)},${label('service', service)}`;

/**
 * Counts this dispatcher's problems, including those for which the overview has no room.
 * @param services The label of each live service, by its code or range.
 */
export async function addProblems(
  text: MetricsText,
  dispatcher: AdminContext,
  services: ReadonlyMap<string, string>,
): Promise<void> {
  const at = { now: dispatcher.core.now(), date: dispatcher.date() };
  const counts = new Map(kinds.map((kind) => [labelsOf(kind, usualSeverity(kind)), 0]));
  const count = (problem: Trouble) => {
    const range = rangeOf(problem, dispatcher);
    const labels = labelsOf(problem.kind, problem.severity!, range && services.get(rangeKey(range)));
    counts.set(labels, (counts.get(labels) ?? 0) + 1);
  };
  const { findings } = await findProblems(dispatcher, at, new ProblemList(count));
  const list = mergeProblems([findings], new ProblemList(count));
  for (const problem of nodeProblems(dispatcher, new Set(), at)) list.add(problem);
  for (const problem of list.items) count(problem);
  const help = 'Number of rows in the problem list, by kind, severity and live service.';
  text.add('trunkline_problems', 'gauge', help, counts);
}

function rangeOf(
  { code, lastCode }: Trouble,
  { registry, queues }: AdminContext,
): { from: number; to: number } | undefined {
  if (code === undefined) return undefined;
  if (lastCode !== undefined) return { from: code, to: lastCode };
  // A queue may have a code within the range of a service.
  return queues.stored(code) === undefined ? registry.service(code)?.definition : undefined;
}
