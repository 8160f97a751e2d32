import { type Lenient, type SessionHost, TrunklineError } from '@trunkline/proto/internal';
import type { Authenticator } from './access/authenticator.js';
import type { OperatedBroker } from './admin/amqp/broker.js';
import type { ReloadOptions, ReloadReport } from './admin/context.js';
import type { History } from './admin/history/history.js';
import { Admin } from './admin/index.js';
import type { NodeServices } from './cluster/node-services.js';
import type { MovingBroker } from './cluster/queues/hosted-queues.js';
import type { StreamRouter } from './cluster/streams/stream-router.js';
import type { Core } from './core/core.js';
import type { DaemonState, DispatcherOptions } from './dispatcher-options.js';
import type { Handlers } from './handlers/handlers.js';
import { Modules } from './modules.js';
import type { Peer } from './peers/peer.js';
import type { PeerTable } from './peers/peer-table.js';
import type { Pushes } from './protocol/pushes.js';
import type { SourceRunners } from './protocol/sources/source-runners.js';
import type { Provider } from './providers/provider.js';
import type { StaticProviders } from './providers/static-providers.js';
import type { QueueOptions, Queues } from './queues/index.js';
import type { Reloader } from './reloader.js';
import type { CodeOwners } from './routing/code-owners.js';
import type { Configuration } from './routing/configuration.js';
import type { QueueHomes } from './routing/queue-homes.js';
import { type StopReport, shutDown } from './shutdown.js';
import type { ExchangePort } from './streams/recording-targets.js';
import type { Registry } from './streams/registry.js';

export type { DaemonState } from './dispatcher-options.js';
export type { DispatcherOptions, ReloadOptions, ReloadReport, StopReport };

/** The dispatcher that a `Daemon` runs. */
export class Dispatcher {
  /** @internal */
  readonly options: DispatcherOptions;
  /** @internal */
  readonly core: Core;
  /** @internal */
  readonly registry: Registry;
  /** @internal */
  readonly host: SessionHost;
  /** @internal */
  readonly peers: ReadonlyMap<number, Peer>;
  /** @internal */
  readonly peerTable: PeerTable;
  /** @internal */
  readonly authenticator: Authenticator;
  /** @internal */
  readonly statics: StaticProviders;
  /** @internal */
  readonly owners: CodeOwners;
  /** @internal */
  readonly admin: Admin;
  /** @internal */
  readonly reloader: Reloader;
  /** @internal */
  readonly sourceRunners: SourceRunners;
  /** @internal */
  readonly readQueueOptions: (given: unknown) => QueueOptions;
  /** @internal */
  readonly startedAt: number;
  private readonly modules: Modules;
  private stopped: Promise<StopReport> | undefined = undefined;

  /** @internal */
  constructor(options: DispatcherOptions) {
    this.options = options;
    const modules = new Modules(options);
    this.modules = modules;
    this.core = modules.core;
    this.registry = modules.registry;
    this.host = modules.host;
    this.peers = modules.peers;
    this.peerTable = modules.peerTable;
    this.authenticator = modules.authenticator;
    this.statics = modules.statics;
    this.owners = modules.owners;
    this.reloader = modules.reloader;
    this.sourceRunners = modules.sourceRunners;
    this.readQueueOptions = options.readQueueOptions ?? noOptions;
    this.startedAt = this.core.now();
    this.admin = new Admin(this);
    modules.useAdmin(this.admin);
  }

  /**
   * Opens the store and the listeners, and connects to static providers. On failure, no listener stays open.
   * @throws TrunklineError ADDRESS_INVALID, ADDRESS_IN_USE, STORE_DAMAGED, STORE_LOCKED, STORE_FULL, STORE_FAILED,
   * CONFIG_INVALID or OPTION_INVALID.
   * @internal
   */
  start(): Promise<void> {
    return this.modules.start();
  }

  /**
   * Like `start`, but calls `openAmqp` before the queues start. If that rejects, the caller must call `stop`.
   * @internal
   */
  startWith(openAmqp: () => Promise<void>): Promise<void> {
    return this.modules.start(openAmqp);
  }

  /** @internal The queue engine. A cluster node replaces it when the node gains or loses the replicated queues. */
  get queues(): Queues {
    return this.modules.queues;
  }

  /** @internal */
  get pushes(): Pushes {
    return this.modules.pushes;
  }

  /** @internal The active configuration. */
  get configuration(): Configuration {
    return this.reloader.configuration;
  }

  /** @internal The assignment of queues to cluster nodes. */
  get homes(): QueueHomes {
    return this.reloader.homes;
  }

  /** @internal This node's view of the cluster. Undefined in a standalone dispatcher. */
  get cluster(): StreamRouter | undefined {
    return this.modules.clustering.router;
  }

  /** @internal RPC calls and tunnels to other nodes. Undefined in a standalone dispatcher. */
  get nodeServices(): NodeServices | undefined {
    return this.modules.clustering.services;
  }

  /**
   * Returns the other node that would store the queue with this code, or undefined if the queue would be local.
   * @internal
   */
  homeOf(code: number): string | undefined {
    return this.modules.homeOf(code);
  }

  /** @internal The AMQP broker. Set by `useBroker`. */
  get broker(): OperatedBroker | undefined {
    return this.modules.broker;
  }

  /** @internal Attaches or detaches the AMQP broker, which enables recording services into exchanges. */
  useBroker(exchanges: ExchangePort | undefined, operated: OperatedBroker | undefined): void {
    this.modules.broker = operated;
    this.modules.recorder.useExchanges(exchanges);
  }

  /** The listen addresses, with the ports that were actually bound. */
  get addresses(): string[] {
    return this.modules.listeners.map((listener) => listener.address);
  }

  /** @internal */
  get lostProviders(): readonly Provider[] {
    return this.modules.providerSessions.lost.list(this.registry.allServices());
  }

  /** @internal */
  get version(): string {
    return this.options.version ?? '';
  }

  /** @internal */
  get commit(): string | undefined {
    return this.options.commit;
  }

  /** @internal */
  date(): number {
    return this.options.date?.() ?? 0;
  }

  /** @internal Whether the dispatcher accepts sessions: startup has finished and shutdown has not begun. */
  get isReady(): boolean {
    return this.modules.started && !this.core.isDraining;
  }

  /** @internal Whether the dispatcher is standalone, or is a cluster member that may own streams. */
  get isMember(): boolean {
    return this.modules.clustering.isMember;
  }

  /** @internal Whether the recordings that other nodes had buffered for this one before its start are stored. */
  get hasCaughtUp(): boolean {
    return this.modules.clustering.router?.recordings?.catchUp.review() ?? true;
  }

  /** @internal Whether the dispatcher is standalone, or has renewed its lease recently. */
  get isInContact(): boolean {
    return this.modules.clustering.router?.membership.isInContact ?? true;
  }

  /** @internal Why this cluster node serves only the admin views, if it does. */
  get exclusion(): string | undefined {
    return this.modules.clustering.exclusion;
  }

  /** @internal The transport's counters, by name. */
  get transportCounters(): object {
    return { ...this.options.transport.counters };
  }

  // ---- State of the daemon ----

  /** @internal Address of the HTTP listener, if one is open. */
  get httpAddress(): string | undefined {
    return this.modules.daemon.httpAddress;
  }

  /** @internal Addresses of the AMQP listeners. */
  get amqpAddresses(): readonly string[] {
    return this.modules.daemon.amqpAddresses ?? [];
  }

  /** @internal Starts and stops the AMQP broker in a cluster with replicated queues. */
  get movingBroker(): MovingBroker | undefined {
    return this.modules.daemon.movingBroker;
  }

  /** @internal */
  get history(): History | undefined {
    return this.modules.daemon.history;
  }

  /** @internal */
  get readWritten(): (() => unknown) | undefined {
    return this.modules.daemon.readWritten;
  }

  /** @internal */
  get readCertificates(): DaemonState['readCertificates'] {
    return this.modules.daemon.readCertificates;
  }

  // ---- Administration ----

  /**
   * Applies a new configuration atomically. Settings that need a restart are listed in the report and not applied.
   * Streams are updated afterwards, in time slices (`core.bulkTasks`).
   * @throws TrunklineError CLOSED if the dispatcher is stopping.
   * @internal
   */
  reload(configuration: Configuration, handlers: Handlers): ReloadReport {
    return this.reloader.apply(configuration, handlers);
  }

  /**
   * Dry run of `reload`: reports what would change.
   * @throws TrunklineError CLOSED, CONFIG_INVALID or OPTION_INVALID if the reload would fail.
   * @internal
   */
  planReload(configuration: Configuration): ReloadReport {
    return this.reloader.plan(configuration);
  }

  /**
   * Reloads the configuration file through the `reread` option, or with `dryRun` only reports what would change.
   * @internal
   */
  async reloadFile(dryRun = false, options?: Lenient<ReloadOptions>): Promise<ReloadReport> {
    const { reread } = this.options;
    if (reread === undefined)
      throw new TrunklineError('OPTION_INVALID', 'this dispatcher has no configuration file to reload');
    return reread(dryRun, options as ReloadOptions | undefined);
  }

  /**
   * Closes a session so that the client does not reconnect automatically. Returns false if the session does not exist.
   * @internal
   */
  kick(id: number): boolean {
    const peer = this.peers.get(id);
    if (peer === undefined) return false;
    peer.session.close('KICKED', 'an operator ended the session');
    return true;
  }

  /**
   * Shuts down gracefully. Rejects new sessions, then waits up to `drain` ms for calls to complete, outboxes to empty
   * and in-flight messages to be acknowledged, and sends BYE to all peers. Never rejects. Repeated calls return the
   * same promise.
   * @internal
   */
  stop(): Promise<StopReport> {
    this.stopped ??= shutDown(this.modules);
    return this.stopped;
  }
}

function noOptions(): never {
  throw new TrunklineError('OPTION_INVALID', 'this dispatcher does not support declaring queues at run time');
}
