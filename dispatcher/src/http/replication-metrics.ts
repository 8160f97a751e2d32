import type { NodeState } from '../cluster/ports.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import type { MetricsText } from './metrics-text.js';

/** Adds the state of the replicated queues. Adds nothing unless `cluster.home` is a list. */
export function addReplication(text: MetricsText, nodes: readonly NodeState[], { listed }: QueueHomes): void {
  if (listed.length === 0) return;
  const gauge = (name: string, help: string, value: number) =>
    text.add(`trunkline_replication_${name}`, 'gauge', help, [['', value]]);
  const homes = nodes.filter(({ replica }) => replica?.state === 'home');
  const standbys = nodes.filter(({ replica }) => replica?.state === 'standby' && !replica.handicap && !replica.error);
  gauge('homes', 'Number of nodes that serve the replicated queues, which should be 1.', homes.length);
  gauge('standbys', 'Number of nodes that are ready to take over the replicated queues.', standbys.length);
  const own = nodes.find(({ self }) => self)?.replica;
  if (own === undefined) return;
  gauge('home', '1 while this node serves the replicated queues, otherwise 0.', Number(own.state === 'home'));
  gauge('lag_entries', "Number of log entries that this node's copy lacks.", own.lag);
  gauge('log_size_bytes', 'Size of the log in NATS, in bytes.', own.logBytes);
  gauge('log_limit_bytes', 'Storage that NATS has reserved for the log, in bytes.', own.maxLogBytes);
  gauge(
    'warnings',
    'Number of conditions that weaken the log, such as an old or missing NATS server.',
    own.warnings.length,
  );
}
