import { dateOf, type Moment } from '../../core/columns.js';
import type { AdminContext } from '../context.js';
import { bytesText, counted } from '../words.js';
import type { Trouble } from './problems.js';

/** Time after which the backlog of a link is a problem, in ms. */
const STANDING_MS = 2000;

/** Returns a problem for each link of this node that has had a backlog for a while. */
export function linkProblems({ cluster, nodeServices }: AdminContext, at: Moment): Trouble[] {
  if (cluster === undefined || nodeServices === undefined) return [];
  const { senders } = nodeServices;
  const problems: Trouble[] = [];
  const add = (since: number | undefined, target: string, state: string, advice: string) => {
    if (since === undefined || at.now - since < STANDING_MS) return;
    const text = `the link to ${target} is overloaded, ${state}`;
    const command = 'trunkline nodes';
    problems.push({ kind: 'link', text, since: dateOf(since, at), subscribers: 0, messages: 0, advice, command });
  };
  for (const { node } of cluster.nodes()) {
    const { bytes, count, since } = senders.stateOf(node);
    const advice = `Posts and pushed events arrive faster than the link carries them, or than node ${node} reads them. Send less, send them to node ${node} directly, or add bandwidth.`;
    const backlog = `with a backlog of ${bytesText(bytes)} in ${counted(count, 'post')}`;
    add(since, `node ${node}`, count === 0 ? 'and has just refused posts' : backlog, advice);
  }
  const { bytes, since } = senders.logState;
  const advice =
    'Messages for replicated queues arrive faster than the link carries them to the log. Publish less, or add bandwidth.';
  add(since, 'NATS', `with a backlog of ${bytesText(bytes)}`, advice);
  return problems;
}
