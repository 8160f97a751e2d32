import { resolve } from 'node:path';
import { TrunklineError } from '@trunkline/proto';
import { ParamsSchema } from '../params/params-schema.js';
import type { QueueOptions } from '../queues/index.js';
import type { Backoff } from '../queues/options.js';
import type {
  AmqpDefinition,
  Configuration,
  ConfiguredQueue,
  CurveDefinition,
  HttpDefinition,
  ListenDefinition,
  ModuleReference,
  TlsDefinition,
} from '../table/configuration.js';
import { relayName } from '../table/relay-name.js';
import type { Keep, RecordDefinition, ServiceDefinition } from '../table/service.js';
import { SOURCES_PROVIDER } from '../table/sources.js';
import { buildAccess } from './access.js';
import { keepOfSource } from './build-sources.js';
import { buildCluster } from './cluster.js';
import {
  amqpDefaults,
  type BackoffInput,
  backoffDefaults,
  type ConfigurationInput,
  deduplicationDefaults,
  drainDefault,
  type KeepInput,
  type LimitsInput,
  type ListenInput,
  lastPerKeyDefault,
  logLevelDefault,
  type ModuleInput,
  type QueueOptionsInput,
  queueOptionDefaults,
  type RecordInput,
  rateDefaults,
  type ServiceInput,
  type ServiceOptions,
  type ServiceOptionsInput,
  type SizeInput,
  serviceDefaults,
  sessionDefaults,
  streamBackoffDefaults,
} from './input.js';
import { addressOf, serverKeysOf } from './key-files.js';
import { secureAddress } from './listen-rules.js';
import { isRelay, relayTokensOf } from './relays.js';
import { parseCode, parseDuration, parseSize } from './units.js';
import { AMQP, type Certificates, HTTP } from './web-listen.js';

/** Builds the configuration from validated input and applies the defaults. */
export function buildConfiguration(
  input: ConfigurationInput,
  baseDirectory: string,
  curve: CurveDefinition | undefined,
  certificates: Certificates,
  jwtKeys: string,
): Configuration {
  const modules = (entries: Record<string, ModuleInput> = {}): ModuleReference[] =>
    Object.entries(entries).map(([name, { path, options = {} }]) => ({
      name,
      path: resolve(baseDirectory, path),
      options,
    }));
  const session = { ...sessionDefaults, ...input.session };
  const providers = [input.defaults, ...input.services].map((owner) => owner?.providers);
  return {
    listen: input.listen.map((entry) => buildListen(entry, certificates)),
    http: buildHttp(input.http, certificates.get(HTTP)),
    trustedProxies: input.trustedProxies ?? [],
    amqp: buildAmqp(input.amqp, certificates.get(AMQP)),
    cluster: buildCluster(input.cluster, baseDirectory),
    services: input.services
      .filter(({ kind }) => kind !== 'queue')
      .map((service) => buildService(service, defaultsOf(service, input))),
    queues: input.services.filter(({ kind }) => kind === 'queue').map(buildQueue),
    dataDirectory: input.dataDirectory === undefined ? undefined : resolve(baseDirectory, input.dataDirectory),
    modules: {
      sendHandlers: modules(input.modules?.sendHandlers),
      returnHandlers: modules(input.modules?.returnHandlers),
      onProbe: modules(input.modules?.onProbe),
      messageTypes: modules(input.modules?.messageTypes).map((module) => ({ ...module, type: Number(module.name) })),
    },
    session: {
      heartbeat: milliseconds(session.heartbeat),
      livenessFactor: session.livenessFactor,
      patience: milliseconds(session.patience),
      maxMessageBytes: bytes(session.maxMessage),
      receiveWindow: bytes(session.receiveWindow),
      outboxBytes: bytes(session.outbox),
      maxSessions: session.maxSessions,
      maxSubscriptions: session.maxSubscriptions,
      maxFilters: session.maxFilters,
      helloWithin: milliseconds(session.helloWithin),
    },
    limits: { ...rateDefaults, ...input.limits },
    tokens: input.tokens ?? [],
    access: input.access && buildAccess(input.access, jwtKeys),
    auditFile: input.access?.audit?.file && resolve(baseDirectory, input.access.audit.file),
    token: input.token ?? '',
    curve,
    relayTokens: relayTokensOf(providers),
    serverKeys: serverKeysOf(providers),
    ...(input.name !== undefined && { name: input.name }),
    drain: milliseconds(input.drain ?? drainDefault),
    ...(input.memory?.limit === undefined ? {} : { memoryLimit: bytes(input.memory.limit) }),
    log: { level: input.log?.level ?? logLevelDefault },
  };
}

function buildListen(entry: ListenInput, certificates: Certificates): ListenDefinition {
  if (typeof entry === 'string') return { address: entry };
  const { address, origins } = entry;
  const tls = certificates.get(address);
  return { address, ...(origins === undefined ? {} : { origins }), ...(tls === undefined ? {} : { tls }) };
}

function buildHttp(http: ConfigurationInput['http'], tls: TlsDefinition | undefined): HttpDefinition | undefined {
  if (http === undefined) return undefined;
  const input = typeof http === 'string' ? { address: http } : http;
  const { address, hosts = [], origins = [], ifTaken = 'fail' } = input;
  const basePath = input.basePath?.replace(/\/$/, '');
  const linger = input.linger === undefined ? {} : { linger: parseDuration(input.linger)! };
  return { address, hosts, origins, ifTaken, ...linger, ...(basePath ? { basePath } : {}), ...(tls && { tls }) };
}

function buildAmqp(input: ConfigurationInput['amqp'], secrets: TlsDefinition | undefined): AmqpDefinition | undefined {
  if (input === undefined) return undefined;
  const { address, ifTaken, codes, tls } = { ...amqpDefaults, ...input };
  const { definitions } = input;
  return {
    address,
    ifTaken,
    codes: assertParsed(parseCode(codes), codes),
    tls: secrets && { address: tls?.address ?? secureAddress(address), ...secrets },
    ...(definitions && { definitions }),
  };
}

/**
 * Whether the dispatcher's own sources process provides a service. A cluster node starts no such process, because each
 * node would spend the whole budget of a source.
 */
export const usesOwnSources = ({ source, providers }: ServiceInput, { cluster }: ConfigurationInput): boolean =>
  source !== undefined && providers === undefined && cluster === undefined;

function defaultsOf(service: ServiceInput, input: ConfigurationInput): ServiceOptionsInput {
  const { defaults = {} } = input;
  if (service.source === undefined) return defaults;
  const providers = usesOwnSources(service, input) ? [SOURCES_PROVIDER] : 'dynamic';
  return { retry: true, ...defaults, keep: keepOfSource(service.source), providers };
}

function buildService(service: ServiceInput, defaults: ServiceOptionsInput): ServiceDefinition {
  const option = <Name extends Exclude<keyof ServiceOptions, 'limits'>>(name: Name): ServiceOptions[Name] =>
    (service[name] ?? defaults[name] ?? serviceDefaults[name]) as ServiceOptions[Name];
  const limit = <Name extends keyof LimitsInput>(name: Name): LimitsInput[Name] =>
    service.limits?.[name] ?? defaults.limits?.[name] ?? serviceDefaults.limits[name];
  const { from, to } = assertParsed(parseCode(service.code), service.code);
  const staleAfter = milliseconds(option('staleAfter')!);
  const retry = option('retry')!;
  const cache = milliseconds(option('cache')!);
  return {
    from,
    to,
    name: service.name ?? String(service.code),
    providers: addresses(option('providers')),
    sendHandler: option('sendHandler'),
    returnHandlers: option('returnHandlers'),
    overflow: option('overflow'),
    resendAfter: milliseconds(option('resendAfter')),
    resendCap: milliseconds(option('resendCap')),
    probeAfter: milliseconds(option('probeAfter')),
    probeMisses: option('probeMisses'),
    requestWindow: option('requestWindow'),
    linger: milliseconds(option('linger')),
    keep: buildKeep(option('keep')),
    latestRate: option('latestRate'),
    limits: {
      maxStreams: limit('maxStreams'),
      maxSubscribers: limit('maxSubscribers'),
      maxParams: bytes(limit('maxParams')),
      maxKept: bytes(limit('maxKept')),
    },
    onProbe: option('onProbe'),
    ...(option('upstream') === 'each' && { upstream: 'each' as const }),
    ...(staleAfter > 0 && { staleAfter }),
    ...(retry !== false && { retry: buildBackoff({ ...streamBackoffDefaults, ...(retry !== true && retry) }) }),
    ...(cache > 0 && { cache }),
    ...(service.params !== undefined && { params: service.params }),
    ...(service.record === undefined ? {} : { record: buildRecord(service.record, service.params) }),
  };
}

function buildRecord(record: RecordInput, paramsSchema: object | undefined): RecordDefinition {
  const { queue, exchange, vhost = '/', params: given = [] } = typeof record === 'number' ? { queue: record } : record;
  const schema = paramsSchema && new ParamsSchema(paramsSchema);
  const params = schema === undefined ? given : given.map((value) => schema.apply(value));
  return exchange === undefined ? { queue, params } : { exchange: { vhost, name: exchange }, params };
}

function buildQueue({ code, name, amqp, home, retry, ...input }: ServiceInput): ConfiguredQueue {
  const options = buildQueueOptions(retry === undefined || typeof retry === 'boolean' ? input : { ...input, retry });
  const queue = { code: Number(code), name: name ?? String(code), options, ...(home !== undefined && { home }) };
  if (amqp === undefined) return queue;
  return { ...queue, amqp: { vhost: '/', ...(typeof amqp === 'string' ? { name: amqp } : amqp) } };
}

/** Builds queue options from validated input and applies the defaults. */
export function buildQueueOptions(input: Partial<QueueOptionsInput>): QueueOptions {
  const { maxMessages = 0, deadLetter = 0, ...rest } = input;
  const options = { ...queueOptionDefaults, ...rest };
  const { window, maxIds } = { ...deduplicationDefaults, ...options.deduplication };
  return {
    storage: options.storage,
    maxMessages,
    maxBytes: bytes(options.maxBytes),
    maxAge: milliseconds(options.maxAge),
    retain: milliseconds(options.retain),
    messageTtl: milliseconds(options.messageTtl),
    full: options.full,
    ackTimeout: milliseconds(options.ackTimeout),
    retry: options.retry === 'immediate' ? options.retry : buildBackoff({ ...backoffDefaults, ...options.retry }),
    maxDeliveries: options.maxDeliveries,
    deadLetter,
    deduplication: { window: milliseconds(window), maxIds },
    maxMessage: bytes(options.maxMessage),
  };
}

function buildBackoff({ immediateRetries, factor, jitter, ...delays }: BackoffInput): Backoff {
  const initialDelay = milliseconds(delays.initialDelay);
  // Raise the default `maxDelay` if `initialDelay` is longer.
  const maxDelay = Math.max(initialDelay, milliseconds(delays.maxDelay));
  return { immediateRetries, initialDelay, factor, maxDelay, jitter };
}

const addresses = (providers: ServiceOptions['providers']): ServiceDefinition['providers'] =>
  providers === 'dynamic'
    ? providers
    : providers.map((entry) => (isRelay(entry) ? relayName : String)(addressOf(entry)));

function buildKeep(keep: KeepInput): Keep {
  if (keep === 'lastPerKey') return { mode: 'lastPerKey', max: lastPerKeyDefault };
  if (typeof keep === 'string') return { mode: keep };
  return 'ring' in keep ? { mode: 'ring', size: keep.ring } : { mode: 'lastPerKey', max: keep.lastPerKey };
}

const milliseconds = (text: string): number => assertParsed(parseDuration(text), text);
const bytes = (value: SizeInput): number => assertParsed(parseSize(value), value);

/** Asserts that a value was parsed. The schema has already accepted the text, so a failure is a bug in this package. */
function assertParsed<T>(value: T | undefined, text: unknown): T {
  if (value === undefined) throw new TrunklineError('CONFIG_INVALID', `cannot parse ${JSON.stringify(text)}`);
  return value;
}
