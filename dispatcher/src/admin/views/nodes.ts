import type { NodeState } from '../../cluster/ports.js';
import { dateOf, flag, integer, text } from '../query/column.js';
import type { List } from '../query/list.js';

/** The dispatchers of the cluster as this one sees them; none without a cluster. */
export const nodes: List<NodeState> = {
  columns: {
    node: text('Name of the node.', ({ node }) => node),
    self: flag('Whether it is the one that answers here.', ({ self }) => self),
    state: text(
      'up; joining (it owns nothing yet), leaving, alone (it cannot renew its lease), unreachable (it is there, and has no session with this one); for an hour left (it has handed over) or lost.',
      ({ state }) => state,
    ),
    share: integer('How much it has taken of its part, percent: a node that joins does so in steps.', ({ share }) =>
      Math.round(share * 100),
    ),
    since: integer('Since when it is known, or gone, milliseconds since 1970.', ({ since }, at) => dateOf(since, at)),
    version: text('Version of Trunkline.', ({ version }) => version),
    address: text('How this node reaches it: over tcp, or by way of NATS.', ({ address }) => address),
    upstreams: integer(
      'Requests that this node gets from it; for the node itself: those that it asks providers for.',
      ({ upstreams }) => upstreams,
    ),
    behind: flag('Whether it still has requests that belong to another node now.', ({ behind }) => behind),
    differs: flag('Whether its services are others than those of this node.', ({ differs }) => differs),
  },
  all: ({ cluster }) => cluster?.nodes() ?? [],
  key: ({ node }) => node,
  find: ({ cluster }, key) => cluster?.nodes().find(({ node }) => node === key),
};
