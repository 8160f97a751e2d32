import type {
  AmqpDefinition,
  Configuration,
  CurveDefinition,
  HttpDefinition,
  ListenDefinition,
  ModuleReference,
} from './configuration.js';
import type { ServiceDefinition } from './service.js';

/**
 * A changed entry of the forwarding table. Entries are identified by their code range.
 * @internal
 */
export interface ServiceChange {
  readonly before: ServiceDefinition;
  readonly after: ServiceDefinition;
  /** Names of the fields that differ. */
  readonly fields: readonly string[];
}

/** @internal */
export interface TableDiff {
  readonly added: readonly ServiceDefinition[];
  readonly removed: readonly ServiceDefinition[];
  readonly changed: readonly ServiceChange[];
}

/**
 * Compares two forwarding tables by value, ignoring order. Adding or removing a narrower range can move a code between
 * two unchanged entries. To detect that, pass `before.find(code)` and `after.find(code)` to `changedFields`.
 * @internal
 */
export function diffTables(
  before: { readonly services: readonly ServiceDefinition[] },
  after: { readonly services: readonly ServiceDefinition[] },
): TableDiff {
  const old = new Map(before.services.map((service) => [rangeOf(service), service]));
  const added: ServiceDefinition[] = [];
  const changed: ServiceChange[] = [];
  for (const service of after.services) {
    const was = old.get(rangeOf(service));
    old.delete(rangeOf(service));
    if (was === undefined) {
      added.push(service);
      continue;
    }
    const fields = changedFields(was, service);
    if (fields.length > 0) changed.push({ before: was, after: service, fields });
  }
  return { added, removed: [...old.values()], changed };
}

/**
 * Returns the names of the fields whose values differ between two service definitions.
 * @internal
 */
export function changedFields(a: ServiceDefinition, b: ServiceDefinition): string[] {
  const names = new Set([...Object.keys(a), ...Object.keys(b)]) as Set<keyof ServiceDefinition>;
  return [...names].filter((name) => !sameValue(a[name], b[name]));
}

/** @internal */
export interface ConfigurationDiff {
  readonly services: TableDiff;
  /**
   * Changed settings outside the forwarding table that a reload applies: `access`, `limits`, `queues`, `sources`, `drain`,
   * `trustedProxies`, `http.hosts`, `http.origins` and `log.level`, and for new connections `tokens`, `token`, `serverKey`, `curve.allowedKeysFile`, `listen.origins`,
   * `listen.certificateFile`, `http.tls.certificateFile` and `amqp.tls.certificateFile`.
   */
  readonly live: readonly string[];
  /**
   * Changed settings that need a restart: `listen`, `http`, `amqp`, `cluster`, `curve…`, `dataDirectory`, `session.…`
   * and `modules.<kind>.<name>`.
   */
  readonly restart: readonly string[];
  /** Whether the two configurations are equivalent. */
  readonly unchanged: boolean;
}

/**
 * Reports what a reload would change. Session settings, listen addresses and modules need a restart, because they were
 * already sent in WELCOME, bound or loaded. The order of `listen` is ignored.
 * @internal
 */
export function diffConfigurations(before: Configuration, after: Configuration): ConfigurationDiff {
  const services = diffTables(before, after);
  const live: string[] = [];
  if (!sameValue([...before.tokens].sort(), [...after.tokens].sort())) live.push('tokens');
  if (!sameValue(before.access, after.access)) live.push('access');
  if (before.auditFile !== after.auditFile) live.push('access.audit');
  if (!sameValue(before.limits, after.limits)) live.push('limits');
  if (!sameValue(byCode(before), byCode(after))) live.push('queues');
  if (!sameValue(before.sources, after.sources)) live.push('sources');
  if (before.token !== after.token || !sameValue(before.relayTokens ?? {}, after.relayTokens ?? {})) live.push('token');
  if (!sameValue(before.serverKeys, after.serverKeys)) live.push('serverKey');
  live.push(...changedListening(before, after));
  if (before.name !== after.name) live.push('name');
  if (before.drain !== after.drain) live.push('drain');
  if (before.memoryLimit !== after.memoryLimit) live.push('memory.limit');
  if (before.log.level !== after.log.level) live.push('log.level');
  const restart: string[] = [];
  if (!sameValue(addressesOf(before), addressesOf(after))) restart.push('listen');
  const http = keptHttp(before.http, after.http);
  if (!sameValue(http, after.http)) restart.push('http');
  if (!sameValue(http?.hosts, before.http?.hosts)) live.push('http.hosts');
  if (!sameValue(http?.origins, before.http?.origins)) live.push('http.origins');
  if (http?.linger !== before.http?.linger) live.push('http.linger');
  if (!sameValue(http?.tls, before.http?.tls)) live.push('http.tls.certificateFile');
  if (!sameValue(before.trustedProxies ?? [], after.trustedProxies ?? [])) live.push('trustedProxies');
  if (!sameValue(before.cluster, after.cluster)) restart.push('cluster');
  const amqp = keptAmqp(before.amqp, after.amqp);
  if (!sameValue(amqp, after.amqp)) restart.push('amqp');
  if (!sameValue(amqp, before.amqp)) live.push('amqp.tls.certificateFile');
  if (before.dataDirectory !== after.dataDirectory) restart.push('dataDirectory');
  diffCurve(before.curve, after.curve, live, restart);
  for (const name of Object.keys(after.session) as (keyof Configuration['session'])[]) {
    if (before.session[name] !== after.session[name]) restart.push(`session.${name}`);
  }
  for (const kind of Object.keys(after.modules) as (keyof Configuration['modules'])[]) {
    for (const name of changedModules(before.modules[kind], after.modules[kind])) {
      restart.push(`modules.${kind}.${name}`);
    }
  }
  const entries = services.added.length + services.removed.length + services.changed.length;
  return { services, live, restart, unchanged: entries + live.length + restart.length === 0 };
}

/**
 * Compares CURVE settings. Changing the key pair, or adding or removing the allowlist, needs a restart. The entries of
 * the allowlist are checked on each handshake, so a reload can change them.
 */
function diffCurve(
  before: CurveDefinition | undefined,
  after: CurveDefinition | undefined,
  live: string[],
  restart: string[],
): void {
  if (before === undefined || after === undefined) {
    if (before !== after) restart.push('curve');
    return;
  }
  if (before.publicKey !== after.publicKey) restart.push('curve.publicKeyFile', 'curve.secretKeyFile');
  if ((before.allowedKeys === undefined) !== (after.allowedKeys === undefined)) restart.push('curve.allowedKeysFile');
  else if (!sameValue(keySet(before), keySet(after))) live.push('curve.allowedKeysFile');
}

const keySet = ({ allowedKeys = [] }: CurveDefinition): string[] => [...new Set(allowedKeys)].sort();

/**
 * Returns the CURVE settings in effect after a reload. Only the entries of the allowlist can change.
 * @internal
 */
export function keptCurve(
  before: CurveDefinition | undefined,
  after: CurveDefinition | undefined,
): CurveDefinition | undefined {
  if (before?.allowedKeys === undefined || after?.allowedKeys === undefined) return before;
  return { ...before, allowedKeys: after.allowedKeys };
}

/**
 * Returns the AMQP settings in effect after a reload. Only the TLS certificate can change, for new connections.
 * @internal
 */
export function keptAmqp(
  before: AmqpDefinition | undefined,
  after: AmqpDefinition | undefined,
): AmqpDefinition | undefined {
  if (before?.tls === undefined || after?.tls === undefined) return before;
  return { ...before, tls: { ...after.tls, address: before.tls.address } };
}

/**
 * Returns the HTTP settings in effect after a reload. The hosts, origins, linger and TLS certificate can change.
 * @internal
 */
export function keptHttp(
  before: HttpDefinition | undefined,
  after: HttpDefinition | undefined,
): HttpDefinition | undefined {
  if (before === undefined || after === undefined) return before;
  const { hosts, origins, tls, linger } = after;
  const { linger: _, ...fixed } = before;
  return { ...fixed, hosts, origins, ...(linger !== undefined && { linger }), ...(before.tls && tls && { tls }) };
}

function changedModules(before: readonly ModuleReference[], after: readonly ModuleReference[]): string[] {
  const old = new Map(before.map((module) => [module.name, module]));
  const fresh = new Map(after.map((module) => [module.name, module]));
  const names = new Set([...old.keys(), ...fresh.keys()]);
  return [...names].filter((name) => !sameValue(old.get(name), fresh.get(name)));
}

const rangeOf = (service: ServiceDefinition): string => `${service.from}-${service.to}`;

const byCode = ({ queues }: Configuration): object => Object.fromEntries(queues.map((queue) => [queue.code, queue]));

const addressesOf = (configuration: Configuration): string[] =>
  configuration.listen.map(({ address }) => address).sort();

/** Returns the names of the listener options that differ between the same addresses in two configurations. */
function changedListening(before: Configuration, after: Configuration): string[] {
  const kept = keptListen(before.listen, after.listen);
  const differs = (field: 'origins' | 'tls') =>
    before.listen.some((one, index) => !sameValue(one[field], kept[index]?.[field]));
  return [...(differs('origins') ? ['listen.origins'] : []), ...(differs('tls') ? ['listen.certificateFile'] : [])];
}

/**
 * Returns the listeners in effect after a reload: the existing addresses with their new options.
 * @internal
 */
export function keptListen(
  before: readonly ListenDefinition[],
  after: readonly ListenDefinition[],
): readonly ListenDefinition[] {
  return before.map((one) => after.find(({ address }) => address === one.address) ?? one);
}

/** Deep equality of JSON values. The order of object keys is ignored, but the order of array elements matters. */
function sameValue(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((element, index) => sameValue(element, b[index]));
  }
  const left = a as Record<string, unknown>;
  const right = b as Record<string, unknown>;
  const keys = Object.keys(left);
  if (keys.length !== Object.keys(right).length) return false;
  return keys.every((key) => Object.hasOwn(right, key) && sameValue(left[key], right[key]));
}
