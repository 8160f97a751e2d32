import { defaultSessionLimits, type Log, type SessionContext, type Transport, TrunklineError } from '@trunkline/proto';
import { collectGarbageEarly, type LogOutput, nodeContext, proverOf } from '@trunkline/proto/connect';
import { systemUptime } from '@trunkline/proto/node';
import { type CurveOptions, openTransport, type WebOptions } from '@trunkline/proto/transport';
import { Credentials } from './access/credentials.js';
import type { AmqpEndpoint } from './amqp/index.js';
import { AuditFile } from './audit-file.js';
import type { ClusterRuntime } from './cluster/nats/index.js';
import { readConfiguration, readQueueOptions } from './config/index.js';
import { createLog, type DaemonLog } from './daemon-log.js';
import { DeprecatedDaemon } from './deprecated.js';
import { Dispatcher, type ReloadReport, type StopReport } from './dispatcher.js';
import type { Handlers } from './handlers/handlers.js';
import { loadHandlers } from './handlers/load-handlers.js';
import type { HttpServer } from './http/index.js';
import type { Scrapes } from './http/scrapes.js';
import type { PinoLogger } from './pino-logger.js';
import { SqliteStore } from './stores/index.js';
import type { Configuration, CurveDefinition } from './table/configuration.js';
import { keptCurve } from './table/configuration-diff.js';

export interface DaemonOptions {
  /** Configuration file, read again at every reload. */
  readonly file: string;
  /** Default: JSON lines on standard error. */
  readonly log?: DaemonLog;
  /** What `log` writes to, if the lines that it drops are to be counted for operators. */
  readonly output?: LogOutput;
}

/** A dispatcher over ZeroMQ with its configuration file, logs and signals. */
export class Daemon extends DeprecatedDaemon {
  private reloading: Promise<ReloadReport | undefined> = Promise.resolve(undefined);
  private stopped: Promise<StopReport> | undefined = undefined;

  private constructor(
    private readonly file: string,
    /** The pino logger, or the logger that was passed to `start`, which may have only the methods of `DaemonLog`. */
    readonly log: PinoLogger,
    readonly dispatcher: Dispatcher,
    private readonly transport: ReturnType<typeof openTransport>,
    private readonly handlers: Handlers,
    private readonly audit: AuditFile,
    private readonly http: HttpServer | Scrapes | undefined,
    private readonly amqp: AmqpEndpoint | undefined,
    private readonly cluster: ClusterRuntime | undefined,
  ) {
    super();
  }

  /**
   * @throws ConfigurationError; TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID, CONFIG_INVALID for a module,
   * STORE_DAMAGED, STORE_LOCKED, STORE_FULL, STORE_FAILED
   */
  static async start(options: DaemonOptions): Promise<Daemon> {
    const { file } = options;
    const { log, output } = logOf(options);
    const { configuration, warnings } = await readConfiguration(file);
    log.level = configuration.log.level;
    for (const { path, message } of warnings) log.warn({ file, path }, message);
    const handlers = await loadHandlers(configuration);
    const curve = curveOf(configuration.curve, configuration);
    const { helloWithin } = configuration.session;
    const stranger = helloWithin === undefined ? {} : { strangerMs: helloWithin };
    const transport = openTransport({ log, curve, web: webOf(configuration), ...stranger });
    const cluster = await openNodes(configuration, transport, log);
    let dispatcher: Dispatcher | undefined;
    let daemon: Daemon | undefined;
    const context = contextOf(configuration, (error) => {
      log.error({ err: error }, 'a fault of the dispatcher');
      if (dispatcher !== undefined) dispatcher.core.counters.faults++;
    });
    const { dataDirectory } = configuration;
    const store = dataDirectory === undefined ? {} : { store: new SqliteStore({ directory: dataDirectory }) };
    const date = () => Date.now();
    const reread = (dryRun: boolean) => {
      if (daemon === undefined) throw new TrunklineError('CONFIG_INVALID', 'still starting', { retryable: true });
      return dryRun ? daemon.planReload() : daemon.reloadOrThrow();
    };
    const audit = new AuditFile(log);
    audit.use(configuration.auditFile);
    const access = { credentials: new Credentials(configuration.curve?.secretKey), writeAudit: audit.write };
    const serverKey = (address: string) => dispatcher?.configuration.serverKeys[address] ?? '';
    const prover = curve === undefined ? {} : proverOf({ curve: { ...curve, serverKey } });
    const node = cluster && {
      transport: cluster.transport,
      cluster: cluster.options,
      joinCluster: (await import('./join-cluster.js')).joinCluster,
    };
    const more = { date, uptime: systemUptime, readQueueOptions, reread, ...access, ...store, ...prover };
    dispatcher = new Dispatcher({ context, transport, configuration, handlers, log, ...more, ...node });
    const { counters } = dispatcher.core;
    if (output !== undefined) output.onDropped = () => counters.droppedLogLines++;
    let http: HttpServer | Scrapes | undefined;
    let amqp: AmqpEndpoint | undefined;
    try {
      const server = await openHttp(dispatcher, log);
      http = server ?? (await openScrapes(dispatcher));
      await dispatcher.start();
      amqp = await openAmqp(dispatcher);
      if (server !== undefined) server.remoteApi = amqp?.management;
    } catch (error) {
      if (dispatcher.isReady) await dispatcher.stop();
      await http?.close();
      await cluster?.close();
      await transport.close();
      throw error;
    }
    const queues = configuration.queues.length;
    const services = configuration.services.length + queues;
    log.info({ file, services, queues, pid: process.pid }, 'dispatcher started');
    daemon = new Daemon(file, log as PinoLogger, dispatcher, transport, handlers, audit, http, amqp, cluster);
    return daemon;
  }

  /** `reloadOrThrow` for a signal, which nobody waits for: never rejects, undefined when the old table stays. */
  reload(): Promise<ReloadReport | undefined> {
    return this.reloadOrThrow().catch(() => undefined);
  }

  /**
   * Applies the file as it is now, whole or not at all, and logs what changed or why nothing did. One at a time.
   * @throws ConfigurationError; TrunklineError CONFIG_INVALID for what needs a restart, SHUTTING_DOWN
   */
  reloadOrThrow(): Promise<ReloadReport> {
    const run = this.reloading.then(() => this.reloadNow());
    this.reloading = run.catch(() => undefined);
    return run;
  }

  /**
   * Tells what `reloadOrThrow` would do with the file as it is now. It changes and logs nothing.
   * @throws as `reloadOrThrow`
   */
  async planReload(): Promise<ReloadReport> {
    const { configuration } = await readConfiguration(this.file);
    this.checkModules(configuration);
    this.checkKeys(configuration);
    return this.dispatcher.planReload(configuration);
  }

  private async reloadNow(): Promise<ReloadReport> {
    try {
      const { configuration, warnings } = await readConfiguration(this.file);
      for (const { path, message } of warnings) this.log.warn({ file: this.file, path }, message);
      // The signal to stop may have come while the file was read.
      if (this.stopped !== undefined) throw new TrunklineError('SHUTTING_DOWN', 'the dispatcher is stopping');
      this.checkModules(configuration);
      this.checkKeys(configuration);
      // The transport needs new keys before the reload dials an address with one of them.
      const curve = curveOf(keptCurve(this.dispatcher.configuration.curve, configuration.curve), configuration);
      if (curve !== undefined) this.transport.setCurve(curve);
      const report = this.dispatcher.reload(configuration, this.handlers);
      this.transport.setWeb(webOf(this.dispatcher.configuration));
      this.log.level = configuration.log.level;
      this.audit.use(configuration.auditFile);
      this.amqp?.reload();
      await this.dispatcher.core.bulkTasks.settled();
      const { diff, removed, ended, moved } = report;
      if (diff.unchanged) this.log.info({}, 'reload: no change');
      else this.log.info({ services: summary(diff), live: diff.live, removed, ended, moved }, 'reload: applied');
      if (diff.restart.length > 0) this.log.warn({ restart: diff.restart }, 'reload: some changes need a restart');
      return report;
    } catch (error) {
      const problems = error instanceof Error && 'problems' in error ? error.problems : undefined;
      this.log.error({ problems, error: (error as Error).message }, 'reload: refused, the old table stays');
      throw error;
    }
  }

  /** Modules are loaded at the start only, so a service cannot begin to use a new one. */
  private checkModules({ services }: Configuration): void {
    for (const { name, sendHandler, returnHandlers, onProbe } of services) {
      const missing = [
        ...(this.dispatcher.registry.knowsSendHandler(sendHandler) ? [] : [sendHandler]),
        ...returnHandlers.filter((handler) => !this.dispatcher.registry.knowsReturnHandler(handler)),
        ...(onProbe === '' || this.handlers.probe.has(onProbe) ? [] : [onProbe]),
      ];
      if (missing.length > 0) {
        throw new TrunklineError('CONFIG_INVALID', `service ${name} uses a module that needs a restart: ${missing}`);
      }
    }
  }

  /** A provider that must have a key is never dialled in plain text. */
  private checkKeys({ serverKeys }: Configuration): void {
    if (this.dispatcher.configuration.curve !== undefined || Object.keys(serverKeys).length === 0) return;
    throw new TrunklineError('CONFIG_INVALID', 'a server key needs "curve", and that needs a restart');
  }

  /** Ends in the time `drain` allows, and logs what was dropped. Never rejects. */
  stop(): Promise<StopReport> {
    this.stopped ??= this.stopNow();
    return this.stopped;
  }

  private async stopNow(): Promise<StopReport> {
    this.log.info({}, 'stopping');
    await this.amqp?.close();
    // it goes on telling that the dispatcher is not ready
    const report = await this.dispatcher.stop();
    await this.http?.close();
    await this.cluster?.close();
    await this.transport.close();
    const level = report.undeliveredBytes > 0 ? 'warn' : 'info';
    this.log[level](report, 'dispatcher stopped');
    return report;
  }
}

/** The way to the other nodes, whose code and libraries are loaded only if the configuration has a cluster. @throws TrunklineError CONFIG_INVALID */
async function openNodes(
  { cluster }: Configuration,
  transport: Transport,
  log: Log,
): Promise<ClusterRuntime | undefined> {
  if (cluster === undefined) return undefined;
  const { openCluster } = await import('./cluster/nats/index.js');
  return openCluster(cluster, transport, log);
}

/** The HTTP port, whose code is loaded only if the configuration has one. @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
async function openHttp(dispatcher: Dispatcher, log: Log): Promise<HttpServer | undefined> {
  const { http } = dispatcher.configuration;
  if (http === undefined) return undefined;
  const { HttpServer, httpLimits } = await import('./http/index.js');
  const { helloWithin } = dispatcher.configuration.session;
  const limits = helloWithin === undefined ? httpLimits : { ...httpLimits, requestMs: helloWithin };
  const server = await HttpServer.listen(http, dispatcher, log, limits);
  dispatcher.httpAddress = server.address;
  log.info({ http: server.address }, 'HTTP port open');
  return server;
}

/** A node without an HTTP port has metrics for those of the others. */
async function openScrapes(dispatcher: Dispatcher): Promise<Scrapes | undefined> {
  return dispatcher.cluster && new (await import('./http/scrapes.js')).Scrapes(dispatcher);
}

/** The ports for AMQP, whose code is loaded only if the configuration has them. @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
async function openAmqp(dispatcher: Dispatcher): Promise<AmqpEndpoint | undefined> {
  if (dispatcher.configuration.amqp === undefined) return undefined;
  const { openAmqpDoor } = await import('./amqp/index.js');
  const door = await openAmqpDoor(dispatcher);
  dispatcher.amqpAddresses = door.addresses;
  return door;
}

function summary({ services }: ReloadReport['diff']): object {
  return {
    added: services.added.map(({ name }) => name),
    removed: services.removed.map(({ name }) => name),
    changed: services.changed.map(({ after, fields }) => ({ name: after.name, fields })),
  };
}

/** The keys that the transport uses; it dials a provider without a server key in plain text. */
function curveOf(curve: CurveDefinition | undefined, { serverKeys }: Configuration): CurveOptions | undefined {
  if (curve === undefined) return undefined;
  const { publicKey, secretKey, allowedKeys } = curve;
  const serverKey = (address: string) => serverKeys[address];
  return { publicKey, secretKey, serverKey, ...(allowedKeys === undefined ? {} : { allowedKeys }) };
}

/** What the addresses that are listened at need beside themselves. */
function webOf({ listen, tokens, access }: Configuration): WebOptions {
  const direct = tokens.length === 0 && access === undefined;
  return Object.fromEntries(listen.map(({ address, origins, tls }) => [address, { origins, tls, direct }]));
}

function contextOf({ session }: Configuration, onFault: (error: unknown) => void): SessionContext {
  const { heartbeat, livenessFactor, patience = 0, maxMessageBytes, receiveWindow } = session;
  const limits = {
    ...defaultSessionLimits,
    heartbeat,
    livenessFactor,
    patience,
    maxMessage: maxMessageBytes,
    receiveWindow,
  };
  return nodeContext({ name: 'dispatcher', limits }, onFault);
}

/** The log that was given, or one of its own. */
function logOf({ log, output }: DaemonOptions): { readonly log: DaemonLog; readonly output?: LogOutput | undefined } {
  return log === undefined ? createLog() : { log, output };
}

/** Node writes warnings by itself and waits for whoever reads them, so they go into the log instead. */
function logWarnings(log: DaemonLog): void {
  for (const listener of process.listeners('warning')) {
    if (listener.name === 'onWarning') process.off('warning', listener);
  }
  process.on('warning', ({ name, message, stack }) => log.warn({ name, message, stack }, 'warning of Node.js'));
}

/**
 * Ends the process at once. Where a thread waits for whoever takes the log, `process.exit` would wait, too, so the process
 * ends by the signal that it was sent.
 */
function leave(signal: NodeJS.Signals, output: LogOutput | undefined): void {
  if (output?.stuck !== true) process.exit(1);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/**
 * Runs a daemon until a signal: SIGHUP reloads, SIGTERM and SIGINT stop it, a second one of them exits at once with 1.
 * One that comes during the start counts when that is done. Resolves after a stop; then nothing keeps the process alive.
 * @throws what `Daemon.start` throws
 */
export async function runDaemon(options: DaemonOptions): Promise<void> {
  collectGarbageEarly();
  const { log, output } = logOf(options);
  logWarnings(log);
  const starting = Daemon.start({ ...options, log, ...(output === undefined ? {} : { output }) });
  let stoppedBy: NodeJS.Signals | undefined;
  let finish = () => {};
  const done = new Promise<void>((resolve) => {
    finish = resolve;
  });
  // The caller gets the error of a start that fails, so it is ignored here.
  const once = (act: (started: Daemon) => void) => void starting.then(act, () => {});
  const stop = (signal: NodeJS.Signals) => {
    if (stoppedBy !== undefined) {
      log.warn({ signal }, 'second signal: exiting at once');
      leave(signal, output);
    }
    stoppedBy = signal;
    once((started) => void started.stop().then(finish));
  };
  const reload = () => once((started) => void started.reload());
  const handlers = { SIGHUP: reload, SIGTERM: stop, SIGINT: stop };
  for (const [signal, handler] of Object.entries(handlers)) process.on(signal, handler);
  try {
    await starting;
    await done;
    process.off('SIGHUP', reload);
  } catch (error) {
    for (const [signal, handler] of Object.entries(handlers)) process.off(signal, handler);
    throw error;
  } finally {
    await output?.end();
  }
  if (output?.stuck === true && stoppedBy !== undefined) leave(stoppedBy, output);
}
