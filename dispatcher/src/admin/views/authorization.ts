// Shows why requests wait at an authorizer or were refused by it.
import { dateOf, type Moment, paramsText } from '../../core/columns.js';
import type { Peer } from '../../peers/peer.js';
import type { Gates } from '../../streams/authorization/gates.js';
import { Parked } from '../../streams/authorization/parked.js';
import { failureOf, refusalsOf } from '../../streams/authorization/refusals.js';
import type { Service } from '../../streams/services.js';
import type { AdminContext } from '../context.js';
import { counted } from '../words.js';
import type { ProblemList, Trouble } from './problems.js';

/** Maximum number of waiting requests listed per session. */
const MAX_NAMED = 10;
/** Time for which a request must wait, or an authorizer fail, before that is a problem, in ms. */
const DOWN_AFTER = 3000;

export interface HeldRequest {
  readonly code: number;
  readonly state: 'waiting' | 'refused';
  /** The user and scope about which the authorizer is asked. */
  readonly decision: string;
  readonly reason: string;
  /** Unix time in milliseconds. */
  readonly since: number;
}

export function heldRequests(peer: Peer, at: Moment): HeldRequest[] {
  const parked = (peer.parked ?? new Map()).values().filter((each) => each instanceof Parked);
  const waiting = parked.take(MAX_NAMED).map(({ code, gate, waiter }): HeldRequest => {
    const decision = paramsText(gate.stream.params);
    return { code, state: 'waiting', decision, reason: gate.obstacle.message, since: dateOf(waiter.since, at) };
  });
  const refused = refusalsOf(peer).map(({ code, decision, reason, at: time }): HeldRequest => {
    return { code, state: 'refused', decision: paramsText(decision), reason, since: dateOf(time, at) };
  });
  return [...waiting, ...refused];
}

interface Outage {
  since: number;
  reason: string;
  waiting: number;
}

/** Adds a problem for each authorizer that keeps this dispatcher's clients out without deciding. */
export async function addAuthorizerProblems(
  { core, registry }: AdminContext,
  list: ProblemList,
  at: Moment,
): Promise<void> {
  const { gates } = registry;
  const outages = new Map<Service, Outage>();
  for (const service of registry.allServices()) {
    const failure = service.definition.isAuthorizer && failureOf(service);
    if (failure && failure.at - failure.since >= DOWN_AFTER) outages.set(service, { ...failure, waiting: 0 });
  }
  await core.background.each(gates.all.values(), (gate) => {
    const [oldest] = gate.parked;
    const since = oldest?.waiter.since ?? at.now;
    if (at.now - since < DOWN_AFTER) return undefined;
    const outage = outages.getOrInsert(gate.stream.service, { since, reason: gate.obstacle.message, waiting: 0 });
    outage.since = Math.min(outage.since, since);
    outage.waiting += gate.parked.size;
    return undefined;
  });
  for (const [service, outage] of outages) list.add(outageProblem(service, outage, at));
  for (const [node, disputes] of Map.groupBy(gates.disputes, ({ node }) => node))
    list.add(disputeProblem(node, disputes));
}

function outageProblem(
  { definition: { from: code } }: Service,
  { since, reason, waiting }: Outage,
  at: Moment,
): Trouble {
  const where = `code == ${code}`;
  return {
    kind: 'authorizer',
    text: `${reason}, so ${waiting === 0 ? 'requests are refused' : counted(waiting, 'request waits', 'requests wait')}`,
    since: dateOf(since, at),
    subscribers: waiting,
    messages: 0,
    advice: `Start a provider for service ${code}, or read its log and check its database. Subscriptions then resume automatically.`,
    where,
    command: `trunkline streams --where '${where}'`,
    code,
  };
}

function disputeProblem(node: string, disputes: Gates['disputes']): Trouble {
  return {
    kind: 'authorizer',
    text: `${counted(disputes.length, 'service is', 'services are')} not served, such as ${disputes[0]!.from}, because "authorize" differs at node ${node}`,
    since: 0,
    subscribers: 0,
    messages: 0,
    advice: 'Give all nodes the same configuration and contract files, and reload them.',
    command: 'trunkline nodes',
  };
}
