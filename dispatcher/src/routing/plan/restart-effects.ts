import { counted } from '../../core/words.js';
import type { QueueEntry, Queues } from '../../queues/index.js';
import type { Configuration } from '../configuration.js';
import { QueueHomes } from '../queue-homes.js';
import { type Effect, quoted } from './effect.js';

/** Warns of the stored messages that stay behind once a restart has applied the settings that a reload cannot. */
export function restartEffects(running: Configuration, next: Configuration, queues: Queues): Effect[] {
  const effects: Effect[] = [];
  const warn = (isAffected: (entry: QueueEntry) => boolean, fate: string) => {
    let count = 0;
    for (const entry of queues.allStored()) if (entry.queue.durable && isAffected(entry)) count += entry.queue.depth;
    if (count > 0)
      effects.push({ kind: 'warning', count, text: `after a restart, ${counted(count, 'stored message')} ${fate}` });
  };
  if (running.dataDirectory !== next.dataDirectory)
    warn(() => true, 'will stay in the previous "dataDirectory", unless you move its files');
  const [wasHere, isHere] = [running, next].map(({ cluster }) => storesQueue({ cluster, queues: next.queues }));
  warn(
    ({ served, declaration: { code } }) => served && wasHere!(code) && !isHere!(code),
    'will stay on this node, but the changed "cluster" makes another node the home of their queues',
  );
  const [before, after] = [running.cluster, next.cluster];
  const isRenamed = before !== undefined && after !== undefined && before.name !== after.name;
  if (isRenamed && before.homes !== undefined && after.homes !== undefined) {
    const remedy = 'keep "cluster.name", or follow "Renaming the cluster" in the manual';
    const text = `after a restart, the replicated queues will be unavailable, because their log belongs to the cluster ${quoted(before.name)}: ${remedy}`;
    effects.push({ kind: 'warning', text });
  } else if (isRenamed)
    warn(
      ({ served }) => served,
      `on this node will be out of reach for the nodes of the cluster ${quoted(before.name)}`,
    );
  if (before?.homes === undefined && after?.homes !== undefined) {
    const hasOwnStore = before === undefined && [...queues.allStored()].some(({ queue }) => queue.durable);
    const home = hasOwnStore ? after.node : before?.home;
    if (home !== undefined) effects.push(enteringReplication(home, after.homes));
  }
  return effects;
}

/** @param home The node that has the store. */
function enteringReplication(home: string, listed: readonly string[]): Effect {
  const text = listed.includes(home)
    ? `"cluster.home" turns on replication: restart node ${home} first, which moves its store into the log. A node that starts while ${home} is down creates an empty log, which ${home} cannot join`
    : `after a restart, the replicated queues will start empty, because "cluster.home" does not list their previous home ${home}`;
  return { kind: 'warning', text };
}

/** Returns a test of whether a node stores a queue, or a copy of it. */
function storesQueue(configuration: Pick<Configuration, 'cluster' | 'queues'>): (code: number) => boolean {
  const homes = new QueueHomes(configuration);
  return (code) => homes.of(code) === undefined || (homes.of(code) === homes.anyHome && homes.isStandby);
}
