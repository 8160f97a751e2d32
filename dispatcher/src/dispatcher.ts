import {
  type ConnectionOptions,
  FIRST_APPLICATION_TYPE,
  type Listener,
  type Log,
  OFFSET,
  payload,
  readU32,
  type Session,
  type SessionContext,
  type SessionEvents,
  SessionHost,
  type Transport,
  TrunklineError,
  Type,
  type Uptime,
} from '@trunkline/proto';
import type { CredentialTools } from './access/access.js';
import { AuditTrail } from './access/audit.js';
import { Authenticator } from './access/authenticator.js';
import type { OperatedBroker } from './admin/amqp/broker.js';
import { answerAdmin } from './admin/code-zero.js';
import type { AdminContext, ReloadReport } from './admin/context.js';
import { Admin } from './admin/index.js';
import { toNative } from './amqp/broker/format/native-form.js';
import type { Cluster } from './cluster/cluster.js';
import type { NodeServices } from './cluster/node-services.js';
import type { ClusterOptions } from './cluster/ports.js';
import type { StreamRouter } from './cluster/streams/stream-router.js';
import { Core } from './core/core.js';
import { DeprecatedDispatcher } from './deprecated.js';
import type { Handlers } from './handlers/handlers.js';
import type { joinCluster } from './join-cluster.js';
import { Drain } from './peers/drain.js';
import type { Peer } from './peers/peer.js';
import { PeerTable } from './peers/peer-table.js';
import { ApplicationMessages } from './protocol/application.js';
import { receiveFlow } from './protocol/flow.js';
import { admit, unauthenticatedSubject } from './protocol/hello.js';
import { OfferMessages } from './protocol/offer-messages.js';
import { ProviderMessages } from './protocol/provider-messages.js';
import { ProviderSessions } from './protocol/provider-sessions.js';
import { compileFor, QueueMessages } from './protocol/queue-messages.js';
import { Relays } from './protocol/relay/relays.js';
import { Subscriptions } from './protocol/subscriptions.js';
import { StaticProviders } from './providers/static-providers.js';
import { type QueueOptions, Queues } from './queues/index.js';
import type { Store } from './queues/storage/store.js';
import { Reloader } from './reloader.js';
import { standalone } from './standalone.js';
import { type ExchangePort, Recorder } from './streams/recorder.js';
import { Registry } from './streams/registry.js';
import { CodeOwners } from './table/code-owners.js';
import type { Configuration } from './table/configuration.js';
import type { QueueHomes } from './table/queue-homes.js';

export type { ReloadReport };

/** @internal */
export interface DispatcherOptions {
  readonly context: SessionContext;
  readonly transport: Transport;
  readonly configuration: Configuration;
  readonly handlers: Handlers;
  readonly log: Log;
  /** The store of queues on disk. `start` opens it. */
  readonly store?: Store;
  /** Milliseconds since 1970, for what outlives the process. */
  readonly date?: () => number;
  readonly uptime?: () => Uptime;
  /** Shows another dispatcher which key this one has. */
  readonly prove?: ConnectionOptions['prove'];
  /** Needed by `access` in the configuration. */
  readonly credentials?: CredentialTools;
  /** Takes lines of the audit log, and never waits. */
  readonly writeAudit?: (line: string) => void;
  /** Reads the options of a queue that is declared at run time. @throws TrunklineError PARAMS_INVALID */
  readonly readQueueOptions?: (given: unknown) => QueueOptions;
  /**
   * Reads the configuration anew and applies it, or with `dryRun` only tells what that would do, for operators that ask by
   * code 0. @throws TrunklineError CONFIG_INVALID
   */
  readonly reread?: (dryRun: boolean) => Promise<ReloadReport>;
  /** Makes it a node of a cluster. The transport knows the addresses of the others. */
  readonly cluster?: ClusterOptions;
  /** @internal The cluster code, if it is loaded already. Otherwise `start` loads it when `cluster` is set. */
  readonly joinCluster?: typeof joinCluster;
}

/** What was not finished when the time of a stop was over. */
export interface StopReport {
  readonly sessions: number;
  readonly undeliveredBytes: number;
  /** Messages of queues that were in flight. They are delivered again after a restart. */
  readonly unacknowledged: number;
}

/** Puts the rooms together: sessions and peers, messages and their handlers, configuration and registry. */
export class Dispatcher extends DeprecatedDispatcher implements AdminContext {
  readonly core: Core;
  readonly registry: Registry;
  readonly host: SessionHost;
  readonly peers: Map<number, Peer>;
  readonly peerTable: PeerTable;
  readonly authenticator: Authenticator;
  readonly statics: StaticProviders;
  readonly queues: Queues;
  readonly owners: CodeOwners;
  readonly admin: Admin;
  private clustering: Cluster = standalone;
  private readonly reloader: Reloader;
  private readonly recorder: Recorder;
  readonly readQueueOptions: (given: unknown) => QueueOptions;
  readonly startedAt: number;
  private readonly listeners: Listener[] = [];
  private readonly subscriptions: Subscriptions;
  private readonly queueMessages: QueueMessages;
  private readonly providers: ProviderMessages;
  private readonly offers: OfferMessages;
  private readonly relays: Relays;
  private readonly application: ApplicationMessages;
  private readonly providerSessions: ProviderSessions;
  private started = false;
  /** The HTTP port, if there is one. */
  httpAddress: string | undefined = undefined;
  broker: OperatedBroker | undefined = undefined;
  /** The ports for AMQP, if there are any. */
  amqpAddresses: readonly string[] = [];
  private stopped: Promise<StopReport> | undefined = undefined;
  private drain: Drain | undefined = undefined;
  private readonly events: SessionEvents;

  constructor(readonly options: DispatcherOptions) {
    super();
    const { context, configuration, handlers, log } = options;
    this.startedAt = context.clock.now();
    const { store, date = () => 0, uptime, readQueueOptions = noOptions, credentials, writeAudit } = options;
    this.core = new Core(context, log, configuration.session.outboxBytes, new AuditTrail(date, writeAudit));
    this.authenticator = new Authenticator(log, this.core.audit, credentials, configuration);
    if (configuration.limits !== undefined) this.core.limits.rates = configuration.limits;
    this.events = {
      onOpen: (session) => void this.peerTable.opened(session),
      onControl: (session, type, batch, at) => this.control(session.owner as Peer, type, batch, at),
      onData: (session, batch, start, end, count) => this.data(session.owner as Peer, batch, start, end, count),
      onCredit: (session) => this.credit(session.owner as Peer),
      onBusy: (session) => this.busyChanged(session),
      onClosed: (session, reason) => this.closed(session, reason),
    };
    this.statics = new StaticProviders(this.core, (provider) => this.providerSessions.dial(provider));
    this.registry = new Registry(this.core, configuration.services, handlers, (address) => this.statics.get(address));
    const { clock, timers, flusher } = context;
    this.readQueueOptions = readQueueOptions;
    const compile = (filter: string) => compileFor(this.core, filter);
    this.queues = new Queues({ clock, timers, flusher, log, store, date, uptime, compile, readNative: toNative });
    this.owners = new CodeOwners(this.registry, this.queues);
    this.admin = new Admin(this);
    const { maxSubscriptions } = configuration.session;
    this.queueMessages = new QueueMessages(this.core, this.queues, maxSubscriptions);
    this.providers = new ProviderMessages(this.core);
    this.peerTable = new PeerTable(this.core, this.providers.currentHold, date);
    this.peers = this.peerTable.present;
    this.subscriptions = new Subscriptions(this.core, this.registry, this.peerTable.former, configuration.session);
    this.application = new ApplicationMessages(this.core, this.registry, handlers.application);
    this.offers = new OfferMessages(
      this.core,
      this.registry,
      (code) => this.isQueue(code),
      (provider, session) => this.providerSessions.up(provider, session),
    );
    this.relays = new Relays(this.core, this.providers, () => this.configuration.services);
    const { transport, prove } = options;
    const dialling = { transport, prove, events: this.events, configuration: () => this.configuration };
    this.providerSessions = new ProviderSessions(this.core, this.registry, this.relays, dialling);
    this.recorder = new Recorder(this.core, this.registry, this.queues, this.providers.currentHold);
    const { core, registry, queues, owners, statics, relays, recorder, authenticator, application, offers, peers } =
      this;
    const parts = {
      core,
      registry,
      queues,
      owners,
      statics,
      relays,
      recorder,
      authenticator,
      application,
      offers,
      peers,
    };
    this.reloader = new Reloader({ ...parts, cluster: () => this.clustering }, configuration);
    if (options.joinCluster !== undefined) this.attachCluster(options.joinCluster);
    this.host = new SessionHost({
      context: options.cluster === undefined ? context : { ...context, isNode: true },
      events: this.events,
      maxSessions: configuration.session.maxSessions,
      authenticate: (hello, link) =>
        this.clustering.authenticate(hello) ?? admit(this.authenticator, this.core.limits, hello, link),
      onFull: (link, message) => void this.core.limits.exceeded('sessions', unauthenticatedSubject(link), message),
    });
  }

  /**
   * Opens the store, listens and dials. @throws TrunklineError ADDRESS_INVALID, ADDRESS_IN_USE, STORE_DAMAGED,
   * STORE_LOCKED, STORE_FULL, STORE_FAILED, OPTION_INVALID; nothing listens then
   */
  async start(): Promise<void> {
    if (this.options.cluster !== undefined && this.clustering === standalone) {
      this.attachCluster((await import('./join-cluster.js')).joinCluster);
    }
    try {
      await this.queues.open();
      this.reloader.createQueues();
      for (const address of [...this.configuration.listen.map((at) => at.address), ...this.clustering.listen]) {
        const listener = await this.options.transport.listen(address, this.host);
        this.listeners.push(listener);
        this.core.log.info({ address: listener.address }, 'listening');
      }
    } catch (error) {
      await this.closeListeners();
      await this.queues.close();
      throw error;
    }
    this.statics.update(this.configuration.services);
    this.recorder.update(this.configuration.services);
    this.clustering.open();
    this.started = true;
  }

  private attachCluster(join: typeof joinCluster): void {
    const { cluster, transport } = this.options;
    if (cluster === undefined) return;
    const { core, registry, owners, authenticator, recorder, providers, providerSessions } = this;
    const parts = { core, transport, registry, owners, authenticator, recorder, providerSessions };
    const homes = { homes: () => this.homes, homeOf: (code: number) => this.homeOf(code) };
    this.clustering = join({ ...parts, ...homes, providerMessages: providers }, this.admin, cluster);
    this.queueMessages.remote = this.clustering.queues;
  }

  /** The active configuration. */
  get configuration(): Configuration {
    return this.reloader.configuration;
  }

  /** The assignment of queues to cluster nodes. */
  get homes(): QueueHomes {
    return this.reloader.homes;
  }

  /** This node's view of the cluster. Undefined in a standalone dispatcher. */
  get cluster(): StreamRouter | undefined {
    return this.clustering.router;
  }

  /** RPC calls and tunnels to other nodes. Undefined in a standalone dispatcher. */
  get nodeServices(): NodeServices | undefined {
    return this.clustering.services;
  }

  /** Whether the code is known to address a queue, on this node or another. */
  private isQueue(code: number): boolean {
    return this.queues.find(code) !== undefined || this.clustering.hasQueue(code);
  }

  /** The other node that has the queue with this code, if there is such a queue. Undefined: it is here, or would be. */
  homeOf(code: number): string | undefined {
    return this.queues.find(code) === undefined ? this.homes.of(code) : undefined;
  }

  /** There is a broker for AMQP clients: services can be recorded into its exchanges. */
  useBroker(exchanges: ExchangePort, operated: OperatedBroker): void {
    this.broker = operated;
    this.recorder.useExchanges(exchanges);
  }

  /** The addresses at which the dispatcher listens, with real ports. */
  get addresses(): string[] {
    return this.listeners.map((listener) => listener.address);
  }

  get tokens(): readonly string[] {
    return this.configuration.tokens;
  }

  date(): number {
    return this.options.date?.() ?? 0;
  }

  /** Whether it is open for sessions: the store is open, everything listens, and no stop has begun. */
  get isReady(): boolean {
    return this.started && !this.core.stopping;
  }

  /** What the transport counts, by name. */
  get transportCounters(): object {
    return { ...this.options.transport.counters };
  }

  // ---- sessions ----

  private credit(peer: Peer): void {
    // deliveries from other nodes first: their time runs
    this.clustering.wake(peer);
    peer.drain();
    if (peer.consumers.size > 0) this.queueMessages.wake(peer);
  }

  private busyChanged({ owner, busy }: Session): void {
    const peer = owner as Peer;
    const { id, name, provider } = peer;
    if (this.clustering.dropIfNode(peer)) return;
    peer.busyChanged();
    this.clustering.wake(peer);
    this.core.log.info({ session: id, peer: name }, busy ? 'session silent: the peer may be busy' : 'session goes on');
    if (provider !== undefined && !this.core.stopping) this.providerSessions.busyChanged(provider, busy);
  }

  private closed(session: Session, reason: TrunklineError): void {
    const peer = session.owner as Peer | undefined;
    if (peer === undefined || !this.peers.has(peer.id)) return;
    this.relays.closed(peer);
    if (reason.code === 'SHUTTING_DOWN') this.drain?.count(peer);
    this.peerTable.closed(peer, reason);
    this.clustering.closed(peer, reason.code === 'SESSION_LOST');
    const { provider } = peer;
    // a static provider that was back for a moment may not have been up
    if (provider?.session !== session) return;
    this.providerSessions.down(provider, reason.code === 'SESSION_LOST' ? 'provider lost' : 'provider left');
  }

  // ---- messages: the one switch ----

  private control(peer: Peer, type: number, batch: Uint8Array, at: number): void {
    switch (type) {
      case Type.REQUEST:
        this.request(peer, batch, at);
        return;
      case Type.CANCEL:
        this.subscriptions.cancel(peer, peer.session, batch, at);
        return;
      case Type.OFFER:
        this.offers.offer(peer, batch, at);
        return;
      case Type.WITHDRAW:
        this.offers.withdraw(peer, batch, at);
        return;
      case Type.FLOW:
        receiveFlow(peer, batch, at);
        return;
      case Type.ROUTES:
        this.relays.addDownstream(peer);
        return;
      case Type.SHARE:
      case Type.POSITION:
      case Type.AGAIN:
        this.clustering.control(peer, type, batch, at);
        return;
      case Type.ACK:
      case Type.NACK:
      case Type.EXTEND:
        this.queueMessages.settle(peer, type, batch, at);
        return;
      default:
        this.providers.control(peer, type, batch, at);
    }
  }

  private data(peer: Peer, batch: Uint8Array, start: number, end: number, count: number): void {
    const type = batch[start + OFFSET.type]!;
    if (type === Type.RESPONSE) {
      this.providers.responses(peer, batch, start, end, count);
      return;
    }
    if (type === Type.PUBLISH) {
      // a stopping dispatcher answers nothing: the publisher sends it again to the next one
      if (!this.core.stopping) this.queueMessages.publishes(peer, batch, start, end);
      return;
    }
    if (this.clustering.data(peer, batch, start, end)) return;
    if (type >= FIRST_APPLICATION_TYPE) {
      for (let at = start; at < end; at += readU32(batch, at)) this.application.receive(peer, type, batch, at);
    } else {
      peer.session.countFault('unexpected');
    }
    peer.session.consume(end - start);
  }

  private request(peer: Peer, batch: Uint8Array, at: number): void {
    // a stopping dispatcher answers nothing: the BYE that follows makes the subscriber ask again elsewhere, or later
    if (this.core.stopping) return;
    const code = readU32(batch, at + OFFSET.code);
    const refused = peer.countRequest();
    if (refused !== undefined) {
      const { message, retryable } = refused;
      peer.refuse(code, payload.requestId(batch, at), { code: 'LIMIT_EXCEEDED', message, retryable });
      return;
    }
    if (code === 0) answerAdmin(this.admin, peer, batch, at);
    else if (this.isQueue(code) || this.clustering.mayBeRemoteQueue(peer, code, batch, at))
      this.queueMessages.request(peer, batch, at);
    else this.subscriptions.request(peer, batch, at, this.clustering.admissionFor(peer));
  }

  // ---- operation ----

  /**
   * Applies a new configuration as a whole; what needs a restart is named in the report and not applied.
   * Very many streams take over their services in later turns: the report is complete when `core.bulkTasks` has settled.
   * @throws TrunklineError CLOSED after `stop`: nothing may be dialled any more
   */
  reload(configuration: Configuration, handlers: Handlers): ReloadReport {
    return this.reloader.apply(configuration, handlers);
  }

  /**
   * What a reload would do, without doing it. @throws TrunklineError CLOSED, CONFIG_INVALID, OPTION_INVALID, as the reload
   * would
   */
  planReload(configuration: Configuration): ReloadReport {
    return this.reloader.plan(configuration);
  }

  /** Reloads the configuration file through the `reread` option, or with `dryRun` only reports what would change. */
  async reloadFile(dryRun = false): Promise<ReloadReport> {
    const { reread } = this.options;
    if (reread === undefined) throw new TrunklineError('OPTION_INVALID', 'this dispatcher has no file to read again');
    return reread(dryRun);
  }

  /** Ends a session for good: the peer does not come back by itself. Returns whether there was one. */
  kick(id: number): boolean {
    const peer = this.peers.get(id);
    if (peer === undefined) return false;
    peer.session.close('KICKED', 'an operator ended the session');
    return true;
  }

  /**
   * Refuses new sessions, waits at most `drain` ms until providers have answered what they were asked, the outboxes are
   * empty and all messages in flight are acknowledged, and sends BYE to everybody. Always resolves. Further calls return the same stop.
   */
  stop(): Promise<StopReport> {
    this.stopped ??= this.stopNow();
    return this.stopped;
  }

  private async stopNow(): Promise<StopReport> {
    // A standalone dispatcher must reject new work synchronously, so only a real hand-over is awaited.
    const leaving = this.clustering.leave();
    if (leaving !== undefined) await leaving;
    this.core.stopping = true;
    this.host.refuseNew();
    // requests that wait their turn are not begun any more
    for (const { provider } of this.peers.values()) if (provider !== undefined) provider.pacer.paused = true;
    for (const peer of this.peers.values()) this.clustering.wake(peer);
    const inFlight = () => this.queueMessages.inFlightCount > 0;
    const drain = new Drain(this.core, this.peers, this.configuration.drain, inFlight);
    this.drain = drain;
    await drain.done();
    const report = {
      sessions: drain.undelivered.sessions,
      undeliveredBytes: drain.undelivered.bytes,
      unacknowledged: this.queueMessages.inFlightCount,
    };
    await this.queues.committer.settled();
    this.host.close();
    this.statics.close();
    this.peerTable.former.close();
    this.core.bulkTasks.runUntil(() => false);
    // lingering streams have no subscriber whose session would end them
    this.recorder.close();
    this.admin.close();
    this.registry.close();
    await this.clustering.close();
    await this.closeListeners();
    await this.queues.close();
    return report;
  }

  private async closeListeners(): Promise<void> {
    await Promise.all(this.listeners.splice(0).map((listener) => listener.close()));
  }
}

function noOptions(): never {
  throw new TrunklineError('OPTION_INVALID', 'this dispatcher declares no queues at run time');
}
