import type { NodeState } from '../../cluster/ports.js';
import { dateOf, flag, integer, text } from '../../core/columns.js';
import type { List } from '../query/list.js';

/** The cluster nodes as seen from this node. Empty for a standalone dispatcher. */
export const nodes = {
  columns: {
    node: text('Name of the node.', ({ node }) => node),
    self: flag('Whether this is the node that answered the request.', ({ self }) => self),
    state: text(
      'One of: up, joining (owns no streams yet), leaving, alone (cannot renew its lease), unreachable (a member without a session to this node), left (shut down gracefully) or lost. Left and lost nodes are listed for an hour.',
      ({ state }) => state,
    ),
    share: integer(
      'Percentage of its share of streams that the node has taken over. A joining node ramps up in steps.',
      ({ share }) => Math.round(share * 100),
    ),
    since: integer('Time the node appeared or disappeared, as Unix time in milliseconds.', ({ since }, at) =>
      dateOf(since, at),
    ),
    version: text('Trunkline version of the node.', ({ version }) => version),
    commit: text('Commit that the node was built from. Empty if it is unknown.', ({ commit }) => commit ?? ''),
    address: text(
      'Address used to reach the node, either directly over TCP or through NATS.',
      ({ address }) => address,
    ),
    upstreams: integer(
      'Number of streams received from the node. For the local node, the number of upstream subscriptions to providers.',
      ({ upstreams }) => upstreams,
    ),
    behind: flag('Whether the node still serves streams that now belong to another node.', ({ behind }) => behind),
    differs: flag(
      'Whether the services, sources, access rules or replicated queues of the node differ from those of the local node.',
      ({ differs }) => differs,
    ),
    queues: text(
      'Role of the node for replicated queues: home, opening (taking over), standby, loading (catching up), failed or leaving. Empty if the node keeps no copy.',
      ({ replica }) => replica?.state ?? '',
    ),
    lag: integer(
      'Number of log entries that the copy of the replicated queues lacks.',
      ({ replica }) => replica?.lag ?? 0,
    ),
    logBytes: integer(
      'Size of the log of the replicated queues in bytes, as the node last measured it.',
      ({ replica }) => replica?.logBytes ?? 0,
    ),
  },
  all: ({ cluster }) => cluster?.nodes() ?? [],
  key: ({ node }) => node,
  find: ({ cluster }, key) => cluster?.nodes().find(({ node }) => node === key),
} satisfies List<NodeState>;
