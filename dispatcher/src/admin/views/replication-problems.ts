import type { NodeState } from '../../cluster/ports.js';
import type { Trouble } from './problems.js';

export const NO_HOME = 'the replicated queues have no home node';
const NO_STANDBY = 'the replicated queues have no standby';
/** Number of log entries that a standby may lack before it is reported. */
const MAX_LAG = 10_000;

function problem(text: string, advice: string, node?: string): Trouble {
  const impact = { since: 0, subscribers: 0, messages: 0 };
  return { kind: 'node', text, advice, ...impact, command: 'trunkline nodes', ...(node !== undefined && { node }) };
}

/**
 * Adds the problems of the replicated queues to those of the nodes. A node that is missing stays one problem.
 * @param listed The names in `cluster.home`, if it is a list.
 */
export function withReplicationProblems(
  ofNodes: Trouble[],
  nodes: readonly NodeState[],
  listed: readonly string[],
): Trouble[] {
  if (listed.length === 0) return ofNodes;
  const copies = nodes.flatMap(({ node, replica }) => (replica === undefined ? [] : [{ ...replica, node }]));
  const problems: Trouble[] = [];
  const missing = listed.filter((node) => !copies.some((copy) => copy.node === node));
  const hasHome = copies.some(({ state }) => state === 'home');
  const lacksStandby = hasHome && !copies.some(({ state, handicap }) => state === 'standby' && !handicap);
  const awaited = [...new Set(copies.flatMap((copy) => copy.awaited ?? []))];
  if (!hasHome && awaited.length > 0) {
    const advice = `The log must start from the existing store, so start or restart ${awaited.join(', ')} with the list in cluster.home. If that store is lost, restart the other listed nodes, which then begin with empty queues.`;
    problems.push(problem(NO_HOME, advice));
  } else if (!hasHome) {
    const advice = `Publishers and consumers wait until one of the nodes ${listed.join(', ')} takes over, which needs a majority of the NATS servers.`;
    problems.push(problem(NO_HOME, advice));
  } else if (lacksStandby && missing.length === 0) {
    const advice = 'If the home node fails, the queues are unavailable until a node listed in cluster.home starts.';
    problems.push(problem(NO_STANDBY, advice));
  }
  for (const node of listed) {
    const copy = copies.find((each) => each.node === node);
    if (copy === undefined) {
      const known = ofNodes.find((each) => each.node === node);
      problems.push(missingCopy(node, known, lacksStandby));
    } else if (copy.state === 'failed') {
      const advice = 'The node cannot take over the queues. The high availability guide lists the causes and remedies.';
      problems.push(problem(`the copy of the queues at node ${node} has failed: ${copy.error}`, advice, node));
    } else if (copy.error !== '') {
      const advice =
        "Nothing is confirmed without the log and the home's disk. Check that disk, and that a majority of the NATS servers is running and has free storage.";
      problems.push(problem(`on ${node}: ${copy.error}`, advice, node));
    } else if (copy.handicap) {
      const advice =
        'The node takes over the queues only if no other node can. Repair it before the home node changes.';
      problems.push(problem(`node ${node} is not fit to be the home of the queues: ${copy.handicap}`, advice, node));
    } else if (copy.lag > MAX_LAG) {
      const advice = 'A takeover by this node would take longer. Check its disk and its connection to NATS.';
      problems.push(problem(`the copy of the queues at node ${node} lacks ${copy.lag} log entries`, advice, node));
    }
  }
  const advice = 'The queues work, but confirmed messages survive fewer failures than they should.';
  for (const warning of new Set(copies.flatMap(({ warnings }) => warnings))) problems.push(problem(warning, advice));
  return [...problems, ...ofNodes.filter(({ node }) => !missing.includes(node!))];
}

/** @param known The problem of the node itself, which is why its copy is missing. */
function missingCopy(node: string, known: Trouble | undefined, lacksStandby: boolean): Trouble {
  const missing = 'is missing as a standby of the replicated queues';
  const advice = 'Start the node with the same list in cluster.home. An empty data directory is filled from the log.';
  if (known === undefined)
    return problem(`node ${node} ${lacksStandby ? `is missing, and ${NO_STANDBY}` : missing}`, advice, node);
  const text = `${known.text}, and ${lacksStandby ? NO_STANDBY : missing}`;
  return { ...known, text, advice: `${known.advice} ${advice}` };
}
