import {
  defaultSessionLimits,
  type Lenient,
  type Log,
  type SessionContext,
  Timer,
  type Transport,
  TrunklineError,
} from '@trunkline/proto/internal';
import { type LogOutput, nodeContext, proverOf } from '@trunkline/proto/internal/connect';
import { type CurveOptions, openTransport, systemUptime, type WebOptions } from '@trunkline/proto/internal/node';
import { Credentials } from '../access/credentials/index.js';
import { History } from '../admin/history/history.js';
import type { AmqpEndpoint } from '../amqp/index.js';
import type { ClusterRuntime } from '../cluster/nats/index.js';
import { readQueueOptions } from '../config/index.js';
import { countingLog } from '../core/failures.js';
import { type DaemonState, Dispatcher, type ReloadOptions, type ReloadReport } from '../dispatcher.js';
import type { Handlers } from '../handlers/handlers.js';
import { loadHandlers } from '../handlers/load-handlers.js';
import type { HttpServer } from '../http/index.js';
import { replaceableSendHandlers } from '../options/tables/handlers.js';
import type { Configuration, CurveDefinition } from '../routing/configuration.js';
import { keptCurve } from '../routing/configuration-diff.js';
import { isOpen } from '../routing/plan/clients.js';
import { SourcesProcess } from '../sources/supervisor.js';
import { SqliteStore } from '../stores/index.js';
import { buildCommit, dispatcherVersion } from '../version.js';
import { type AdminToken, loadAdminToken } from './admin-token.js';
import { AuditFile } from './audit-file.js';
import { HandlerFiles } from './handler-files.js';
import type { Part, Parts } from './parts.js';
import { PauseFile, pauseFileOf } from './pause-file.js';
import { processMemory } from './process-memory.js';
import { processProbe } from './process-probe.js';
import { checkProtection } from './protection.js';
import { SourceStateFile } from './source-state-file.js';

export interface Startup {
  readonly configuration: Configuration;
  /** Path of the configuration file, if there is one. */
  readonly file: string | undefined;
  readonly log: Log;
  readonly output: LogOutput | undefined;
  readonly state: DaemonState;
  reread(dryRun: boolean, options?: ReloadOptions): Promise<ReloadReport>;
}

type DaemonTransport = ReturnType<typeof openTransport>;
type TransportCounters = DaemonTransport['counters'];

/** A started dispatcher. */
export interface Running {
  readonly dispatcher: Dispatcher;
  readonly adminToken: string | undefined;
  /** Reports what `reload` would change. */
  plan(next: Configuration, options: Lenient<ReloadOptions>): ReloadReport;
  /** Applies a configuration that has passed all checks to the dispatcher. */
  reload(next: Configuration, options: Lenient<ReloadOptions>): ReloadReport;
}

/** Starts a dispatcher and everything around it. Whatever has started is in `parts`, also after a failure. */
export async function startParts(parts: Parts, startup: Startup): Promise<Running> {
  const { configuration, output, state, reread } = startup;
  let created: Dispatcher | undefined;
  const log = countingLog(startup.log, () => created?.core.failures);
  const handlerFiles = new HandlerFiles(configuration);
  const handlers = await loadHandlers(configuration);
  const audit = parts.add(new AuditFile(log));
  audit.reload(configuration);
  const context = contextOf(configuration, (error) => {
    log.error({ err: error }, 'internal error in the dispatcher');
    if (created !== undefined) created.core.counters.faults++;
  });
  parts.add(context.timers);
  const credentials = parts.add(new Credentials(configuration.curve?.secretKey));
  const curve = curveOf(configuration.curve, configuration);
  const { helloWithin } = configuration.session;
  const transport = parts.add(openTransport({ log, curve, strangerMs: helloWithin }));
  const cluster = parts.add(await openNodes(configuration, transport, log));
  const { dataDirectory: directory } = configuration;
  const hasOwnStore = directory !== undefined && cluster?.options.replica === undefined;
  const serverKey = (address: string) => created?.configuration.serverKeys[address] ?? '';
  const sources = new SourcesProcess(log);
  const adminToken = loadAdminToken(configuration, log);
  const dispatcher = new Dispatcher({
    ...{ context, transport, configuration, handlers, credentials, readQueueOptions, reread },
    log: startup.log,
    daemon: state,
    adminToken: adminToken?.token,
    date: () => Date.now(),
    version: dispatcherVersion,
    commit: buildCommit,
    uptime: systemUptime,
    memoryProbe: processMemory(),
    writeAudit: audit.write,
    sourcesAddress: () => sources.address,
    ...(hasOwnStore && { store: new SqliteStore({ directory }) }),
    ...(curve && proverOf({ curve: { ...curve, serverKey } })),
    ...(cluster && {
      transport: cluster.transport,
      cluster: cluster.options,
      joinCluster: (await import('../join-cluster.js')).joinCluster,
    }),
  });
  created = dispatcher;
  dispatcher.core.memory.onPressure = () => sources.releaseMemory();
  sources.onMemory = (usage) => dispatcher.core.memory.reportSources(usage);
  audit.attach(dispatcher.core.audit);
  watchFailures(dispatcher, audit, transport.counters);
  if (output !== undefined) output.onDropped = () => dispatcher.core.counters.droppedLogLines++;
  const setWeb = () => transport.setWeb(webOf(dispatcher));
  setWeb();
  // The HTTP listener opens before the dispatcher and closes after it, so that readiness checks report both phases.
  const http = parts.add(await openHttp(dispatcher, state, adminToken));
  if (http === undefined) parts.add(await openScrapes(dispatcher));
  parts.add(sources).check(configuration);
  await sources.prepare(configuration);
  await sources.reload(configuration);
  if (directory !== undefined) {
    const { records, results } = dispatcher.sourceRunners;
    records.storeIn(parts.add(new SourceStateFile(directory, cluster !== undefined, log)));
    results.storeIn(parts.add(new SourceStateFile(directory, cluster !== undefined, log, 'results')));
  }
  const pauseFile = pauseFileOf(directory, startup.file);
  if (pauseFile !== undefined) parts.add(new PauseFile(dispatcher, pauseFile));
  let amqp: AmqpEndpoint | undefined;
  await dispatcher.startWith(async () => {
    parts.add({ check: (next: Configuration) => checkProtection(dispatcher.configuration, next) });
    parts.add({
      check: (next: Configuration) => checkLoaded(dispatcher, handlers, next),
      reload: setWeb,
      close: () => dispatcher.stop(),
    });
    amqp = await openAmqp(dispatcher, state);
  });
  // The dispatcher closes the AMQP listener, once the consumers have had time to finish.
  parts.add({ reload: () => amqp?.reload() });
  parts.add(http && reportReady(http, amqp));
  state.history = parts.add(new History(dispatcher, processProbe()));
  parts.add({ close: () => delayShutdown(dispatcher, http) });
  return { ...runningOf(dispatcher, transport, handlers, handlerFiles), adminToken: adminToken?.token };
}

function runningOf(
  dispatcher: Dispatcher,
  transport: DaemonTransport,
  handlers: Handlers,
  files: HandlerFiles,
): Omit<Running, 'adminToken'> {
  const { reloader } = dispatcher;
  return {
    dispatcher,
    plan: (next, options) => files.withEdits(reloader.plan(next, options)),
    reload(next, options) {
      // Install the CURVE keys first, because the reload may connect to an address that needs them.
      const keys = curveOf(keptCurve(dispatcher.configuration.curve, next.curve), next);
      if (keys !== undefined) transport.setCurve(keys);
      const report = files.withEdits(reloader.apply(next, handlers, options));
      reloader.awaitingRestart = report.diff.restart;
      return report;
    },
  };
}

function watchFailures({ core: { failures } }: Dispatcher, audit: AuditFile, counters: TransportCounters): void {
  failures.watch('audit', () => audit.dropped);
  failures.watch('internal', () => counters.faults);
  failures.watch('connection', () => counters.refusedHandshakes + counters.droppedFrames + counters.silent);
}

/** Rejects a configuration that needs a module or encryption that only a restart can load. */
function checkLoaded({ registry, configuration }: Dispatcher, handlers: Handlers, next: Configuration): void {
  const builtIn = replaceableSendHandlers.filter(
    (each) => !next.modules.sendHandlers.some(({ name }) => name === each),
  );
  for (const { name, sendHandler, returnHandlers, onProbe } of next.services) {
    const missing = [
      ...(registry.knowsSendHandler(sendHandler) || builtIn.includes(sendHandler) ? [] : [sendHandler]),
      ...returnHandlers.filter((handler) => !registry.knowsReturnHandler(handler)),
      ...(onProbe === '' || handlers.probe.has(onProbe) ? [] : [onProbe]),
    ];
    if (missing.length > 0) {
      throw new TrunklineError('CONFIG_INVALID', `service ${name} uses a module that needs a restart: ${missing}`);
    }
  }
  // A provider with a key must never be contacted in plain text.
  if (configuration.curve === undefined && Object.keys(next.serverKeys).length > 0)
    throw new TrunklineError('CONFIG_INVALID', 'a server key requires "curve", and enabling "curve" needs a restart');
}

/** Gives load balancers `shutdownDelay` to notice the shutdown. Without the option, the drain begins synchronously. */
function delayShutdown({ configuration, core }: Dispatcher, http: HttpServer | undefined): Promise<void> | undefined {
  const { shutdownDelay } = configuration;
  if (shutdownDelay === undefined || core.isDraining) return undefined;
  core.log.info({ shutdownDelay }, 'not ready, but serving until shutdownDelay has passed');
  http?.announceShutdown();
  const delay = new Promise<void>((resolve) =>
    core.context.timers.start(new Timer({ onTimer: () => resolve() }), shutdownDelay),
  );
  return delay.then(() => http?.closeIdleConnections());
}

/** Makes the HTTP listener report readiness until the returned part is closed. */
function reportReady(http: HttpServer, amqp: AmqpEndpoint | undefined): Part {
  http.remoteApi = amqp?.management;
  http.otherListeners = 'open';
  return {
    close() {
      http.otherListeners = 'closing';
    },
  };
}

/**
 * Loads the cluster code and connects to NATS if a cluster is configured. On a node that is listed in `cluster.home`, also
 * opens the copy of the replicated queues.
 * @throws TrunklineError CONFIG_INVALID if the NATS client is not installed, a permission is missing or NATS is open, or an
 * error of the store.
 */
async function openNodes(
  { cluster, dataDirectory, services, refusesOpenNats }: Configuration,
  transport: Transport,
  log: Log,
): Promise<ClusterRuntime | undefined> {
  if (cluster === undefined) return undefined;
  const { openCluster } = await import('../cluster/nats/index.js');
  const runtime = await openCluster(cluster, transport, log, refusesOpenNats);
  if (services.some(({ kind }) => kind === 'command')) {
    await runtime.checkClaims().catch(async (error: unknown) => {
      await runtime.close();
      throw error;
    });
  }
  if (dataDirectory === undefined) return runtime;
  if (cluster.homes?.includes(cluster.node) !== true) {
    const checkDeparture = async (position: Uint8Array) =>
      (await import('../replication/departure.js')).checkDeparture(cluster, position, log);
    return { ...runtime, options: { ...runtime.options, checkDeparture } };
  }
  try {
    const { openReplication } = await import('../replication/index.js');
    const { replica, close } = await openReplication(cluster, dataDirectory, log);
    return { ...runtime, options: { ...runtime.options, replica }, close: () => close().then(runtime.close) };
  } catch (error) {
    await runtime.close();
    throw error;
  }
}

/**
 * Loads and opens the HTTP listener if one is configured.
 * @throws TrunklineError ADDRESS_IN_USE or ADDRESS_INVALID if the address cannot be bound.
 */
async function openHttp(
  dispatcher: Dispatcher,
  state: DaemonState,
  adminToken: AdminToken | undefined,
): Promise<HttpServer | undefined> {
  const { http } = dispatcher.configuration;
  if (http === undefined) return undefined;
  const { log } = dispatcher.core;
  const { HttpServer, httpLimits } = await import('../http/index.js');
  const { helloWithin } = dispatcher.configuration.session;
  const limits = { ...httpLimits, requestMs: helloWithin };
  const server = await HttpServer.listen(http, dispatcher, log, limits);
  server.otherListeners = 'opening';
  state.httpAddress = server.address;
  // The token itself stays out of the log, which has more readers than the dispatcher has operators.
  log.info({ http: server.address, adminTokenFile: adminToken?.file }, 'HTTP port open');
  return server;
}

/** Collects metrics on a cluster node without an HTTP listener, so that other nodes can serve them. */
async function openScrapes(dispatcher: Dispatcher): Promise<Part | undefined> {
  return dispatcher.cluster && new (await import('../http/scrapes.js')).Scrapes(dispatcher);
}

/**
 * Loads and opens the AMQP listeners if AMQP is configured.
 * @throws TrunklineError ADDRESS_IN_USE or ADDRESS_INVALID if an address cannot be bound.
 */
async function openAmqp(dispatcher: Dispatcher, state: DaemonState): Promise<AmqpEndpoint | undefined> {
  if (dispatcher.configuration.amqp === undefined) return undefined;
  const { openAmqpEndpoint } = await import('../amqp/index.js');
  const endpoint = await openAmqpEndpoint(dispatcher);
  state.amqpAddresses = endpoint.addresses;
  state.amqpEndpoint = endpoint;
  if ('openLocal' in endpoint) state.movingBroker = endpoint;
  return endpoint;
}

/** Builds the transport's CURVE options. Connections to providers without a server key are not encrypted. */
function curveOf(curve: CurveDefinition | undefined, { serverKeys }: Configuration): CurveOptions | undefined {
  if (curve === undefined) return undefined;
  const { publicKey, secretKey, allowedKeys } = curve;
  const serverKey = (address: string) => serverKeys[address];
  return { publicKey, secretKey, serverKey, ...(allowedKeys === undefined ? {} : { allowedKeys }) };
}

/** Builds the WebSocket options of each listen address. */
function webOf({ configuration, core }: Dispatcher): WebOptions {
  const { listen, trustedProxies } = configuration;
  const direct = isOpen(configuration);
  const onRefusedOrigin = (value: string, address: string) =>
    core.refusedOrigins.note({ header: 'origin', value, setting: 'listen.origins', address });
  const shared = { direct, trustedProxies, onRefusedOrigin };
  return Object.fromEntries(listen.map(({ address, origins, tls }) => [address, { origins, tls, ...shared }]));
}

function contextOf({ session }: Configuration, onFault: (error: unknown) => void): SessionContext {
  const { heartbeat, livenessFactor, patience, maxMessageBytes, receiveWindow } = session;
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
