import type { SessionHost } from '@trunkline/proto/internal';
import type { Authenticator } from '../access/authenticator.js';
import type { NodeServices } from '../cluster/node-services.js';
import type { NodeState } from '../cluster/ports.js';
import type { Core } from '../core/core.js';
import type { Peer } from '../peers/peer.js';
import type { Pushes } from '../protocol/pushes.js';
import type { SourceRunners } from '../protocol/sources/source-runners.js';
import type { Provider } from '../providers/provider.js';
import type { StaticProviders } from '../providers/static-providers.js';
import type { QueueOptions, Queues } from '../queues/index.js';
import type { Certificate } from '../routing/certificate-expiry.js';
import type { CodeOwners } from '../routing/code-owners.js';
import type { Configuration } from '../routing/configuration.js';
import type { ConfigurationDiff } from '../routing/configuration-diff.js';
import type { Effect } from '../routing/plan/effect.js';
import type { Conflict } from '../routing/plan/queue-effects.js';
import type { QueueDiff } from '../routing/queue-diff.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import type { Registry } from '../streams/registry.js';
import type { OperatedBroker } from './amqp/broker.js';
import type { History } from './history/history.js';

export interface ReloadReport {
  readonly removed: readonly string[];
  /** Number of streams that end because their service is removed. */
  readonly ended: number;
  /** Number of streams that move to another provider. */
  readonly moved: number;
  /** The consequences for access, stored messages, streams and cached answers, and the configuration's warnings. */
  readonly effects?: readonly Effect[];
  readonly diff: ConfigurationDiff;
  /** The configured queues that were added, changed and removed. Absent if there are none. */
  readonly queues?: QueueDiff;
  /** In a dry run, identifies the active configuration and the files that were read. */
  readonly digest?: string;
}

export interface ReloadOptions {
  /** Apply stricter queue limits even if they delete stored messages. Default: false. */
  readonly discard?: boolean;
  /** The `digest` of a dry run. The reload is refused if the files or the active configuration have changed since. */
  readonly digest?: string;
}

export interface OperatedCluster {
  /** Name of this node. */
  readonly self: string;
  /** Whether the other nodes may have evicted this one, so that `nodes` may be outdated. */
  readonly mayMissInvalidations: boolean;
  nodes(): readonly NodeState[];
  /** Lets this node's store replace the one that the cluster expects. Returns false if it needs no confirmation. */
  acceptStore?(): Promise<boolean>;
  /** Returns the time that a full link may add to a query of a node that began at `since`, in ms. */
  linkAllowance?(node: string, since: number): number;
}

type OperatedSources = Pick<
  SourceRunners,
  'coverage' | 'pauses' | 'resume' | 'hasSource' | 'canResetBudget' | 'invalidate' | 'missed'
>;

/** The dispatcher state and operations available to admin views and actions. */
export interface AdminContext {
  /** Why this cluster node serves only the admin views, if it does. */
  readonly exclusion?: string | undefined;
  readonly core: Core;
  readonly authenticator: Authenticator;
  readonly registry: Registry;
  readonly pushes: Pushes;
  readonly host: SessionHost;
  readonly peers: ReadonlyMap<number, Peer>;
  readonly statics: StaticProviders;
  /** The election of the processes that run sources. */
  readonly sourceRunners?: OperatedSources;
  /** Dynamic providers that have recently disconnected and have not come back. */
  readonly lostProviders?: readonly Provider[];
  /** The recorded metrics. Undefined for a dispatcher that is not run by a daemon. */
  readonly history?: History | undefined;
  /** Returns the configuration file of the last start or reload, without secrets. */
  readonly readWritten?: (() => unknown) | undefined;
  readonly readCertificates?: (() => Promise<readonly Certificate[]>) | undefined;
  readonly queues: Queues;
  readonly owners: CodeOwners;
  /** The AMQP broker. Undefined if AMQP is not configured. */
  readonly broker: OperatedBroker | undefined;
  /** The cluster. Undefined for a standalone dispatcher. */
  readonly cluster: OperatedCluster | undefined;
  readonly nodeServices: NodeServices | undefined;
  readonly homes: QueueHomes;
  /** Returns the name of the node that stores a queue. Undefined if the queue is local or unknown. */
  homeOf(code: number): string | undefined;
  /** Trunkline version of the dispatcher. */
  readonly version: string;
  /** The commit of the build, if it is known. */
  readonly commit: string | undefined;
  readonly startedAt: number;
  /** Returns the current Unix time in milliseconds. */
  date(): number;
  /** Listener addresses, with the ports that were actually bound. */
  readonly addresses: readonly string[];
  /** Address of the HTTP listener, with the port that was actually bound. */
  readonly httpAddress: string | undefined;
  /** Addresses of the AMQP listeners, with the ports that were actually bound. */
  readonly amqpAddresses: readonly string[];
  /** Transport counters, keyed by name. */
  readonly transportCounters: object;
  /**
   * Parses the options of a queue declared at run time.
   * @throws TrunklineError PARAMS_INVALID
   */
  readonly readQueueOptions: (given: unknown) => QueueOptions;
  /** The active configuration. */
  readonly configuration: Configuration;
  readonly reloader: ConfigurationState;
  /**
   * Reloads the configuration file. With `dryRun`, reports the changes without applying them.
   * @throws TrunklineError CONFIG_INVALID, or OPTION_INVALID if the dispatcher was started without a file.
   */
  reloadFile(dryRun?: boolean, options?: ReloadOptions): Promise<ReloadReport>;
  /** Closes a session permanently. Returns false if the session does not exist. */
  kick(id: number): boolean;
}

/** How the configuration in effect falls short of the one that was written. */
export interface ConfigurationState {
  /** The Unix time in ms at which a reload was refused, unless a later reload has succeeded. */
  readonly refusedAt: number | undefined;
  /** The settings of the active configuration that are not applied, because they conflict with stored queues. */
  readonly conflicts: readonly Conflict[];
  /** The names of the changed settings that only a restart can apply. */
  readonly awaitingRestart: readonly string[];
  /** Number of warnings about the active configuration. */
  readonly warnings: number;
  /** Whether the data directory is not used, because it holds a former copy of the replicated queues. */
  readonly ignoresStore: boolean;
  logEffects(effects: readonly Effect[]): void;
}
