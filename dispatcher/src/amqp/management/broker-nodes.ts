import type { ManagementContext } from './operation.js';

/** The nodes that hold the broker's queues, with the field names of a RabbitMQ quorum queue. */
export interface BrokerNodes {
  /** The node that runs the broker, and therefore answers every management request. */
  readonly leader: string;
  readonly members: readonly string[];
  /** The members whose copy is up to date. */
  readonly online: readonly string[];
}

/** Returns a node name in the format that RabbitMQ tools expect. */
const nameOf = (node: string): string => `trunkline@${node}`;

export function brokerNodes({ cluster, configuration }: ManagementContext): BrokerNodes {
  const homes = configuration.cluster?.homes;
  if (cluster === undefined || homes === undefined) {
    const leader = nameOf('localhost');
    return { leader, members: [leader], online: [leader] };
  }
  const standbys = cluster.nodes().filter(({ state, replica }) => state === 'up' && replica?.state === 'standby');
  const online = homes.filter((name) => name === cluster.self || standbys.some(({ node }) => node === name));
  return { leader: nameOf(cluster.self), members: homes.map(nameOf), online: online.map(nameOf) };
}
