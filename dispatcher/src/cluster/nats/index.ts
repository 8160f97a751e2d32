import { type LinkEvents, type Log, type Transport, TrunklineError } from '@trunkline/proto';
import type { ClusterDefinition } from '../../table/configuration.js';
import { dispatcherVersion } from '../../version.js';
import type { ClusterOptions } from '../ports.js';
import { NatsConnection } from './connection.js';
import { NatsLeaseStore } from './lease-store.js';
import { NATS, NatsTransport } from './transport.js';

/** What makes a dispatcher a node of a cluster, over NATS. */
export interface ClusterRuntime {
  readonly options: ClusterOptions;
  /** The transport of the dispatcher, with the addresses of nodes. */
  readonly transport: Transport;
  /** When the dispatcher has stopped. */
  close(): Promise<void>;
}

/** Connects to NATS in the background. @throws TrunklineError CONFIG_INVALID: the client for NATS is not installed */
export async function openCluster(definition: ClusterDefinition, others: Transport, log: Log): Promise<ClusterRuntime> {
  await loadClient();
  const { name, node, servers, credentialsFile, tls, replicas, address, lease, grace, alone } = definition;
  const connection = new NatsConnection({ servers, credentialsFile, tls }, name, node, log);
  const nodes = new NatsTransport(connection, { log });
  const here = `${NATS}${node}`;
  return {
    options: {
      node,
      version: dispatcherVersion,
      members: new NatsLeaseStore(connection, replicas, log),
      listen: [here],
      addresses: address === undefined ? [here] : [address, here],
      lease,
      grace,
      alone,
    },
    transport: bothOf(nodes, others),
    close: async () => {
      nodes.close();
      await connection.close();
    },
  };
}

/** An installation may have left out what is optional. */
async function loadClient(): Promise<void> {
  try {
    await Promise.all([import('@nats-io/transport-node'), import('@nats-io/jetstream')]);
  } catch (error) {
    const message = `"cluster" needs the packages @nats-io/transport-node and @nats-io/jetstream: ${(error as Error).message}`;
    throw new TrunklineError('CONFIG_INVALID', message);
  }
}

/** Addresses of nodes go to one transport, all others to the other one. */
function bothOf(nodes: Transport, others: Transport): Transport {
  const transportOf = (address: string) => (address.startsWith(NATS) ? nodes : others);
  return {
    get counters() {
      return { ...others.counters };
    },
    listen: (address: string, events: LinkEvents) => transportOf(address).listen(address, events),
    dial: (address: string, events: LinkEvents) => transportOf(address).dial(address, events),
  };
}
