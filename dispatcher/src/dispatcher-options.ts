import type { ConnectionOptions, Log, SessionContext, Transport, Uptime } from '@trunkline/proto/internal';
import type { CredentialTools } from './access/access.js';
import type { ReloadOptions, ReloadReport } from './admin/context.js';
import type { History } from './admin/history/history.js';
import type { ClusterOptions } from './cluster/ports.js';
import type { MovingBroker } from './cluster/queues/hosted-queues.js';
import type { Handlers } from './handlers/handlers.js';
import type { joinCluster } from './join-cluster.js';
import type { MemoryProbe } from './memory/meter.js';
import type { QueueOptions } from './queues/index.js';
import type { Store } from './queues/storage/store.js';
import type { Certificate } from './routing/certificate-expiry.js';
import type { Configuration } from './routing/configuration.js';

/** The AMQP listener's part in a graceful shutdown. */
export interface DrainingEndpoint {
  /** Stops delivering from the queues that survive. Clients can still connect, acknowledge and publish. */
  drain(): void;
  /** Called repeatedly while the shutdown waits for calls, so that the other queues keep working meanwhile. */
  postponeWindDown?(): void;
  /** Whether clients whose connections lead to another node are still finishing their messages. */
  readonly isForwarding?: boolean;
  close(): Promise<void>;
}

/** What a daemon runs around its dispatcher. The daemon owns this state, and the admin views and the cluster read it. */
export interface DaemonState {
  httpAddress?: string | undefined;
  amqpAddresses?: readonly string[];
  amqpEndpoint?: DrainingEndpoint | undefined;
  movingBroker?: MovingBroker | undefined;
  history?: History | undefined;
  readCertificates?: (() => Promise<readonly Certificate[]>) | undefined;
  readWritten?: (() => unknown) | undefined;
}

export interface DispatcherOptions {
  readonly context: SessionContext;
  readonly transport: Transport;
  readonly configuration: Configuration;
  readonly handlers: Handlers;
  readonly log: Log;
  /** The store for disk queues. Opened by `start`. */
  readonly store?: Store;
  /** Returns the wall-clock time in ms since the Unix epoch. Used for timestamps that outlive the process. */
  readonly date?: () => number;
  /** The Trunkline version, for the status view and for backups. */
  readonly version?: string;
  /** The commit of the build, if it is known. */
  readonly commit?: string | undefined;
  readonly uptime?: () => Uptime;
  /** Measures the memory of the process. If omitted, only message buffers count against `memory.limit`. */
  readonly memoryProbe?: MemoryProbe;
  /** Proves to another dispatcher that this dispatcher holds its private key. */
  readonly prove?: ConnectionOptions['prove'];
  /** Verifies tokens and keys. Required if the configuration has `access`. */
  readonly credentials?: CredentialTools;
  /** Grants admin rights over HTTP and WebSocket while the configuration has neither `access` nor `tokens`. */
  readonly adminToken?: string | undefined;
  /** Writes one line of the audit log. Must not block. */
  readonly writeAudit?: (line: string) => void;
  /**
   * Parses the options of a queue declared at run time.
   * @throws TrunklineError PARAMS_INVALID if the options are invalid.
   */
  readonly readQueueOptions?: (given: unknown) => QueueOptions;
  /**
   * Rereads and applies the configuration when an operator requests a reload. With `dryRun`, only reports the changes.
   * @throws TrunklineError CONFIG_INVALID if the configuration is rejected.
   */
  readonly reread?: (dryRun: boolean, options?: ReloadOptions) => Promise<ReloadReport>;
  /** Returns the address of the process that runs the configuration's `sources`. */
  readonly sourcesAddress?: () => string;
  readonly daemon?: DaemonState;
  /** Makes the dispatcher a cluster node. The transport must support the addresses of the other nodes. */
  readonly cluster?: ClusterOptions;
  /** The cluster code, if it is loaded already. Otherwise `start` loads it when `cluster` is set. */
  readonly joinCluster?: typeof joinCluster;
}
