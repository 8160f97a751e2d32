import type { SessionHost } from '@trunkline/proto';
import type { NodeServices } from '../cluster/node-services.js';
import type { NodeState } from '../cluster/ports.js';
import type { Core } from '../core/core.js';
import type { Peer } from '../peers/peer.js';
import type { StaticProviders } from '../providers/static-providers.js';
import type { QueueOptions, Queues } from '../queues/index.js';
import type { AppliedChange, Registry } from '../streams/registry.js';
import type { CodeOwners } from '../table/code-owners.js';
import type { Configuration } from '../table/configuration.js';
import type { ConfigurationDiff } from '../table/configuration-diff.js';
import type { QueueHomes } from '../table/queue-homes.js';
import type { OperatedBroker } from './amqp/broker.js';

export interface ReloadReport extends AppliedChange {
  readonly diff: ConfigurationDiff;
}

export interface OperatedCluster {
  /** Name of this node. */
  readonly self: string;
  nodes(): readonly NodeState[];
}

/** What an operator may look at and do: the dispatcher, as every door for operators sees it. */
export interface AdminContext {
  readonly core: Core;
  readonly registry: Registry;
  readonly host: SessionHost;
  readonly peers: ReadonlyMap<number, Peer>;
  readonly statics: StaticProviders;
  readonly queues: Queues;
  readonly owners: CodeOwners;
  /** The broker for AMQP clients, if the configuration has one. */
  readonly broker: OperatedBroker | undefined;
  /** The cluster, if the dispatcher is in one. */
  readonly cluster: OperatedCluster | undefined;
  readonly nodeServices: NodeServices | undefined;
  readonly homes: QueueHomes;
  /** The other node that has the queue with this code, if there is such a queue. */
  homeOf(code: number): string | undefined;
  readonly startedAt: number;
  /** Milliseconds since 1970. */
  date(): number;
  /** Tokens that a caller may show; empty: none is asked for. */
  readonly tokens: readonly string[];
  /** Where it listens, with real ports. */
  readonly addresses: readonly string[];
  /** The HTTP port, with its real number. */
  readonly httpAddress: string | undefined;
  /** The ports for AMQP, with their real numbers. */
  readonly amqpAddresses: readonly string[];
  /** What the transport counts, by name. */
  readonly transportCounters: object;
  /** Reads the options of a queue that is declared at run time. @throws TrunklineError PARAMS_INVALID */
  readonly readQueueOptions: (given: unknown) => QueueOptions;
  /** What is in force. */
  readonly configuration: Configuration;
  /**
   * Reads the configuration anew and applies it, or with `dryRun` only tells what that would do.
   * @throws TrunklineError CONFIG_INVALID, OPTION_INVALID: there is no file
   */
  reloadFile(dryRun?: boolean): Promise<ReloadReport>;
  /** Ends a session for good. Returns whether there was one. */
  kick(id: number): boolean;
}
