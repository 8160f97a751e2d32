import { type LinkEvents, type Log, type Transport, TrunklineError } from '@trunkline/proto';
import type { ClusterDefinition } from '../../routing/configuration.js';
import { isRemoteServer } from '../../routing/nats-servers.js';
import { buildCommit, dispatcherVersion } from '../../version.js';
import type { ClusterOptions } from '../ports.js';
import { previewCluster } from './bucket-visit.js';
import { NatsClaimStore } from './claim-store.js';
import { NatsConnection } from './connection.js';
import { NatsLeaseStore } from './lease-store.js';
import { OpenServerCheck } from './open-server-check.js';
import { PartitionCheck } from './partition-check.js';
import { NATS, NatsTransport } from './transport.js';

/** Time for which a silent server delays the start, as a fraction of the lease. */
const CHECK_TIMEOUT = 1 / 10;

/** The NATS-based lease store and transport that a dispatcher needs to join a cluster. */
export interface ClusterRuntime {
  readonly options: ClusterOptions;
  /** The dispatcher's transport, extended with `nats:` node addresses. */
  readonly transport: Transport;
  /**
   * Opens the bucket of command keys. Resolves after the first attempt, even if NATS is unavailable.
   * @throws TrunklineError CONFIG_INVALID if NATS denies a permission.
   */
  checkClaims(): Promise<void>;
  /** Closes the NATS connections. Call after the dispatcher has stopped. */
  close(): Promise<void>;
}

/**
 * Starts connecting to NATS in the background.
 * @throws TrunklineError CONFIG_INVALID if the NATS client packages are not installed, or if NATS is open to anyone.
 */
export async function openCluster(
  definition: ClusterDefinition,
  others: Transport,
  log: Log,
  refusesOpenNats = false,
): Promise<ClusterRuntime> {
  await loadClient();
  const remote = definition.servers.filter(isRemoteServer);
  const check = refusesOpenNats && remote.length > 0 ? new OpenServerCheck(definition, remote) : undefined;
  await check?.run(Math.ceil(definition.lease * CHECK_TIMEOUT));
  if (check?.obstacle) throw new TrunklineError('CONFIG_INVALID', check.obstacle);
  const { name, node, address, lease, grace, alone } = definition;
  const connect = (purpose: string) => new NatsConnection({ ...definition, purpose }, name, node, log);
  // Leases have a connection of their own, so that a renewal never waits behind responses.
  const leases = connect('leases');
  const data = connect('data');
  const partitions = new PartitionCheck(leases, data);
  const nodes = new NatsTransport(data, { log });
  // The claims in flight are few and small, and a command must not wait behind responses either.
  const claims = new NatsClaimStore(leases, definition, log);
  const here = `${NATS}${node}`;
  return {
    options: {
      node,
      version: dispatcherVersion,
      commit: buildCommit,
      claims,
      members: new NatsLeaseStore(leases, definition, log, (isDisplaced) => data.mute(isDisplaced), check),
      preview: () => previewCluster(definition),
      listen: [here],
      addresses: address === undefined ? [here] : [address, here],
      lease,
      grace,
      alone,
      maxLinkDelay: definition.maxLinkDelay,
    },
    transport: combineTransports(nodes, others),
    checkClaims: () => claims.check(),
    close: async () => {
      claims.close();
      nodes.close();
      partitions.close();
      await Promise.all([leases.close(), data.close()]);
    },
  };
}

/** Loads the NATS client, which is an optional dependency and may not be installed. */
async function loadClient(): Promise<void> {
  try {
    await Promise.all([import('@nats-io/transport-node'), import('@nats-io/jetstream')]);
  } catch (error) {
    const message = `"cluster" needs the packages @nats-io/transport-node and @nats-io/jetstream: ${(error as Error).message}`;
    throw new TrunklineError('CONFIG_INVALID', message);
  }
}

/** Combines two transports: `nodes` handles `nats:` addresses and `others` handles the rest. */
function combineTransports(nodes: Transport, others: Transport): Transport {
  const transportOf = (address: string) => (address.startsWith(NATS) ? nodes : others);
  return {
    get counters() {
      return { ...others.counters };
    },
    listen: (address: string, events: LinkEvents) => transportOf(address).listen(address, events),
    dial: (address: string, events: LinkEvents) => transportOf(address).dial(address, events),
  };
}
