import { resolve } from 'node:path';
import { writeJson } from '@trunkline/proto';
import { reaches } from './address-rules.js';
import { checkCluster } from './cluster.js';
import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import {
  backoffDefaults,
  builtInReturnHandlers,
  builtInSendHandlers,
  queueOptionDefaults,
  queueOptionNames,
  serviceDefaults,
  sessionDefaults,
  streamBackoffDefaults,
} from './input.js';
import { ServerKeyCheck } from './key-files.js';
import { addressAt, checkAmqp, checkHttp, checkListen, type Listening } from './listen-rules.js';
import { checkParamsSchema } from './params-rules.js';
import { hint, type Path } from './problems.js';
import { RelayTokenCheck } from './relays.js';
import { checkSources } from './source-rules.js';
import {
  type CodeRange,
  maxCode,
  maxDuration,
  maxQueueSize,
  maxSize,
  parseCode,
  parseDuration,
  parseSize,
} from './units.js';

/** @internal */
export interface RuleOptions {
  /** Directory against which relative paths are resolved. */
  readonly baseDirectory: string;
  /** Checks whether a module file exists. If omitted, module paths are not checked. */
  readonly moduleExists?: (path: string) => boolean;
  /**
   * Returns the contents of a key file, or throws an Error with the reason. If omitted, a configuration that refers to
   * a key file is rejected.
   */
  readonly readKeyFile?: (path: string) => string;
  /** The variables for `${NAME}` placeholders. Default: `process.env`. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
}

/**
 * Checks the cross-field rules that JSON Schema cannot express. The rules also run on files with schema violations, so
 * that all problems are reported at once. Values of the wrong type are left to the schema check.
 */
export function checkRules(document: JsonDocument, options: RuleOptions): void {
  const root = dictionary(document.value);
  const owners: Owner[] = list(root.services).map((service, index) => ({
    at: ['services', index],
    options: dictionary(service),
  }));
  const defaults: Owner = { at: ['defaults'], options: dictionary(root.defaults) };
  checkCodes(document, owners);
  checkModules(document, dictionary(root.modules), options);
  const listen = checkListen(document, root);
  checkHttp(document, root, listen);
  checkAmqp(document, root, listen);
  checkCluster(document, root, options);
  const serverKeys = new ServerKeyCheck(document);
  const relayTokens = new RelayTokenCheck(document);
  for (const owner of [defaults, ...owners]) {
    checkHandlers(document, owner, dictionary(root.modules));
    checkProviders(document, owner, listen, serverKeys, relayTokens);
    checkLimits(document, owner);
    checkRetry(document, owner);
  }
  checkSession(document, root);
  checkSources(document, root);
  checkQueues(document, root, owners);
  for (const owner of owners)
    if (!isQueue(owner)) checkCombinations(document, owner, defaults, dictionary(root.session));
}

/** A configuration object that can contain service options: a service entry or `defaults`. */
interface Owner {
  readonly at: Path;
  readonly options: Dictionary;
}

/** A busy dispatcher needs about 150 MiB without any messages, so a lower `memory.limit` could never be kept. */
const minMemoryLimit = 256 * 1024 * 1024;

const dictionary = (value: unknown): Dictionary =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Dictionary) : {};
const list = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
const own = (object: Dictionary, key: string): unknown => (Object.hasOwn(object, key) ? object[key] : undefined);

function checkCodes(document: JsonDocument, services: readonly Owner[]): void {
  const ranges: (CodeRange & { readonly at: Path })[] = [];
  for (const { at, options } of services) {
    const range = parseCode(own(options, 'code'));
    if (range === undefined || (typeof options.code === 'number' && range.to > maxCode)) continue;
    const path = [...at, 'code'];
    if (range.to > maxCode) document.report(path, `the highest service code is ${maxCode}`);
    else if (range.from > range.to)
      document.report(path, `the range ends before it starts; did you mean "${range.to}-${range.from}"?`);
    else ranges.push({ ...range, at: path });
  }
  // Service code ranges of different sizes may overlap, and the smaller range wins. Overlapping ranges of equal size
  // are an error.
  const width = (range: CodeRange): number => range.to - range.from;
  ranges.sort((a, b) => width(a) - width(b) || a.from - b.from || compareIndex(a.at, b.at));
  for (const [index, range] of ranges.entries()) {
    const before = ranges[index - 1];
    if (before === undefined || width(before) !== width(range) || before.to < range.from) continue;
    const [first, second] = compareIndex(before.at, range.at) < 0 ? [before, range] : [range, before];
    const both = range.from === before.to ? `${range.from}` : `${range.from}-${before.to}`;
    const what = width(range) === 0 ? `code ${both} is` : `codes ${both} are, in a range of the same width,`;
    document.report(second.at, `${what} already defined at ${document.placeOf(first.at)}`);
  }
}

const compareIndex = (a: Path, b: Path): number => Number(a[1]) - Number(b[1]);

const isQueue = ({ options }: Owner): boolean => own(options, 'kind') === 'queue';

/** Reports options that do not apply to the service's kind, and queue settings that refer to missing configuration. */
function checkQueues(document: JsonDocument, root: Dictionary, owners: readonly Owner[]): void {
  const queues = new Set(owners.filter(isQueue).map(({ options }) => own(options, 'code')));
  checkAmqpNames(document, owners.filter(isQueue));
  for (const owner of owners) {
    const { at, options } = owner;
    const foreign = isQueue(owner)
      ? [...Object.keys(serviceDefaults), 'params', 'source']
      : [...queueOptionNames, 'amqp', 'home'];
    const kind = isQueue(owner) ? 'live services' : 'queues (kind "queue")';
    for (const name of foreign) {
      if (name === 'retry') continue;
      if (Object.hasOwn(options, name)) document.report([...at, name], `this option applies only to ${kind}`, 'key');
    }
    if (isQueue(owner)) checkQueue(document, root, owner, queues);
    else checkParamsSchema(document, at, options);
    checkRecord(document, owner, queues);
  }
}

/** Reports queues that have the same AMQP name in the same virtual host. */
function checkAmqpNames(document: JsonDocument, queues: readonly Owner[]): void {
  const codes = new Map<string, unknown>();
  for (const { at, options } of queues) {
    const given = own(options, 'amqp');
    if (given === undefined) continue;
    const name = typeof given === 'string' ? given : own(dictionary(given), 'name');
    const vhost = typeof given === 'string' ? undefined : own(dictionary(given), 'vhost');
    const key = JSON.stringify([vhost ?? '/', name]);
    if (codes.has(key)) document.report([...at, 'amqp'], `this name is already used by queue ${codes.get(key)}`);
    else codes.set(key, own(options, 'code'));
  }
}

function checkRecord(document: JsonDocument, owner: Owner, queues: Set<unknown>): void {
  const record = own(owner.options, 'record');
  if (record === undefined) return;
  const at = [...owner.at, 'record'];
  if (isQueue(owner)) document.report(at, 'this option applies only to live services', 'key');
  const inside = typeof record === 'object';
  if (inside) checkRecordTarget(document, at, dictionary(record));
  const queue = inside ? own(dictionary(record), 'queue') : record;
  if (typeof queue === 'number' && !queues.has(queue)) {
    document.report(inside ? [...at, 'queue'] : at, `no queue has the code ${queue}`);
  }
  if (inside && own(dictionary(record), 'params') !== undefined && typeof own(owner.options, 'code') === 'string') {
    document.report([...at, 'params'], '"params" requires a single service code, not a range');
  }
}

function checkRecordTarget(document: JsonDocument, at: Path, record: Dictionary): void {
  const [queue, exchange, vhost] = ['queue', 'exchange', 'vhost'].map((name) => own(record, name) !== undefined);
  if (queue === exchange) document.report(at, 'set exactly one of "queue" and "exchange"');
  else if (vhost && !exchange) document.report([...at, 'vhost'], '"vhost" requires "exchange"', 'key');
}

function checkQueue(document: JsonDocument, root: Dictionary, { at, options }: Owner, queues: Set<unknown>): void {
  const code = own(options, 'code');
  if (typeof code === 'string') document.report([...at, 'code'], 'a queue needs a single service code, not a range');
  const storage = own(options, 'storage') ?? queueOptionDefaults.storage;
  if (storage === 'disk' && own(root, 'dataDirectory') === undefined) {
    const path = Object.hasOwn(options, 'storage') ? [...at, 'storage'] : at;
    document.report(path, 'a queue on disk requires dataDirectory; set it, or use "storage": "memory"');
  }
  const deadLetter = own(options, 'deadLetter');
  if (deadLetter !== undefined && deadLetter === code) {
    document.report([...at, 'deadLetter'], 'a queue cannot be its own dead letter queue');
  } else if (typeof deadLetter === 'number' && !queues.has(deadLetter)) {
    document.report([...at, 'deadLetter'], `no queue has the code ${deadLetter}`);
  }
  for (const name of ['maxAge', 'retain', 'messageTtl', 'ackTimeout'])
    checkDuration(document, [...at, name], own(options, name));
  checkDuration(document, [...at, 'deduplication', 'window'], own(dictionary(own(options, 'deduplication')), 'window'));
  checkSize(document, [...at, 'maxBytes'], own(options, 'maxBytes'), 1, maxQueueSize);
  checkSize(document, [...at, 'maxMessage'], own(options, 'maxMessage'), 1);
}

/** Checks `retry`, which queues and live services share with different short forms and defaults. */
function checkRetry(document: JsonDocument, owner: Owner): void {
  const at = [...owner.at, 'retry'];
  const given = own(owner.options, 'retry');
  if (isQueue(owner) && typeof given === 'boolean') {
    document.report(at, `${given} applies only to live services; a queue takes "immediate" or backoff options`);
  } else if (!isQueue(owner) && given === 'immediate' && owner.at[0] === 'services') {
    document.report(at, '"immediate" applies only to queues; a live service takes true, false or backoff options');
  }
  const retry = dictionary(given);
  for (const name of ['initialDelay', 'maxDelay']) checkDuration(document, [...at, name], own(retry, name));
  const initialDelay =
    own(retry, 'initialDelay') ?? (isQueue(owner) ? backoffDefaults : streamBackoffDefaults).initialDelay;
  if ((parseDuration(own(retry, 'maxDelay')) ?? Number.NaN) < (parseDuration(initialDelay) ?? Number.NaN)) {
    document.report([...at, 'maxDelay'], `must not be less than initialDelay, which is ${String(initialDelay)}`);
  }
}

function checkModules(document: JsonDocument, modules: Dictionary, options: RuleOptions): void {
  const builtIn: Dictionary = { sendHandlers: builtInSendHandlers, returnHandlers: builtInReturnHandlers };
  for (const kind of ['sendHandlers', 'returnHandlers', 'onProbe', 'messageTypes']) {
    for (const [name, module] of Object.entries(dictionary(own(modules, kind)))) {
      const at = ['modules', kind, name];
      if (list(builtIn[kind]).includes(name)) document.report(at, `"${name}" is built in; choose another name`, 'key');
      const path = own(dictionary(module), 'path');
      if (typeof path !== 'string' || path === '' || options.moduleExists === undefined) continue;
      const resolved = resolve(options.baseDirectory, path);
      if (path.includes('\0') || !options.moduleExists(resolved)) {
        document.report([...at, 'path'], `module not found: ${resolved}`);
      }
    }
  }
}

function checkProviders(
  document: JsonDocument,
  { at, options }: Owner,
  listening: readonly Listening[],
  serverKeys: ServerKeyCheck,
  relayTokens: RelayTokenCheck,
): void {
  const seen = new Map<unknown, { readonly entry: unknown; readonly at: Path }>();
  for (const [index, entry] of list(own(options, 'providers')).entries()) {
    const whole = [...at, 'providers', index];
    serverKeys.check(entry, whole);
    relayTokens.check(entry, whole);
    const [path, value] =
      typeof entry === 'string' ? [whole, entry] : [[...whole, 'address'], dictionary(entry).address];
    const address = addressAt(document, path, value, 'dial');
    const duplicate = seen.get(value);
    // Report a repeated address only if the entries differ. The schema check already reports exact duplicates.
    if (duplicate !== undefined && writeJson(duplicate.entry) !== writeJson(entry)) {
      document.report(path, `duplicate address; first defined at ${document.placeOf(duplicate.at)}`);
    }
    seen.set(value, { entry, at: path });
    if (address === undefined) continue;
    const self = listening.find((one) => reaches(address, one.address));
    if (self !== undefined) {
      document.report(
        path,
        `the dispatcher would connect to itself: it listens on this address at ${document.placeOf(self.at)}`,
      );
    }
  }
}

function checkHandlers(document: JsonDocument, { at, options }: Owner, modules: Dictionary): void {
  const names = (kind: string): string[] => Object.keys(dictionary(own(modules, kind)));
  const check = (path: Path, value: unknown, what: string, known: readonly string[]): void => {
    if (typeof value !== 'string' || value === '' || known.includes(value)) return;
    const available = known.length === 0 ? 'none is configured' : `available: ${[...new Set(known)].join(', ')}`;
    document.report([...at, ...path], `unknown ${what} "${value}"; ${available}${hint(value, known)}`);
  };
  check(['sendHandler'], own(options, 'sendHandler'), 'send handler', [
    ...builtInSendHandlers,
    ...names('sendHandlers'),
  ]);
  const returnHandlers = [...builtInReturnHandlers, ...names('returnHandlers')];
  for (const [index, name] of list(own(options, 'returnHandlers')).entries()) {
    check(['returnHandlers', index], name, 'return handler', returnHandlers);
  }
  check(['onProbe'], own(options, 'onProbe'), 'onProbe module', names('onProbe'));
}

function checkLimits(document: JsonDocument, { at, options }: Owner): void {
  for (const name of ['resendAfter', 'resendCap', 'probeAfter', 'linger', 'staleAfter', 'cache']) {
    checkDuration(document, [...at, name], own(options, name));
  }
  for (const name of ['maxParams', 'maxKept']) {
    checkSize(document, [...at, 'limits', name], own(dictionary(own(options, 'limits')), name), 1);
  }
}

function checkDuration(document: JsonDocument, at: Path, value: unknown): void {
  const duration = parseDuration(value);
  if (duration === undefined || duration <= maxDuration) return;
  document.report(at, `${String(value)} is too long; the maximum is ${maxDuration}ms, about 596h`);
}

function checkSize(document: JsonDocument, at: Path, value: unknown, minimum: number, maximum = maxSize): void {
  const bytes = parseSize(value);
  if (bytes === undefined) return;
  if (bytes < minimum) document.report(at, `${String(value)} is too small; the minimum is ${minimum} bytes`);
  // Report only oversized strings such as "8GiB" here. The schema check already reports plain numbers above the
  // maximum.
  if (bytes > maximum && typeof value === 'string') {
    document.report(at, `${value} is too large; the maximum is ${maximum} bytes`);
  }
}

function checkSession(document: JsonDocument, root: Dictionary): void {
  const session = dictionary(own(root, 'session'));
  checkDuration(document, ['session', 'heartbeat'], own(session, 'heartbeat'));
  checkDuration(document, ['session', 'patience'], own(session, 'patience'));
  checkDuration(document, ['session', 'helloWithin'], own(session, 'helloWithin'));
  checkDuration(document, ['http', 'linger'], own(dictionary(own(root, 'http')), 'linger'));
  checkDuration(document, ['drain'], own(root, 'drain'));
  checkSize(document, ['memory', 'limit'], own(dictionary(own(root, 'memory')), 'limit'), minMemoryLimit, maxQueueSize);
  for (const name of ['maxMessage', 'receiveWindow', 'outbox']) {
    checkSize(document, ['session', name], own(session, name), 1024);
  }
  const heartbeat = parseDuration(own(session, 'heartbeat') ?? sessionDefaults.heartbeat);
  const factor = own(session, 'livenessFactor') ?? sessionDefaults.livenessFactor;
  if (heartbeat === undefined || typeof factor !== 'number' || heartbeat > maxDuration) return;
  if (heartbeat * factor > maxDuration) {
    document.report(['session', 'heartbeat'], `heartbeat times livenessFactor must not exceed ${maxDuration}ms`);
  }
}

/**
 * Checks a service's effective options, after `defaults` are applied. Each problem is reported at the most specific
 * location that sets the option.
 */
function checkCombinations(document: JsonDocument, service: Owner, defaults: Owner, session: Dictionary): void {
  const found = (names: Path, builtIn: unknown): { value: unknown; at: Path | undefined } => {
    for (const owner of [service, defaults]) {
      let value: unknown = owner.options;
      for (const name of names) value = own(dictionary(value), String(name));
      if (value !== undefined) return { value, at: [...owner.at, ...names] };
    }
    return { value: builtIn, at: undefined };
  };
  const inner = (one: Path | undefined, other: Path | undefined): Path =>
    [one, other].find((at) => at?.[0] === 'services') ?? one ?? other ?? service.at;

  const after = found(['resendAfter'], serviceDefaults.resendAfter);
  const cap = found(['resendCap'], serviceDefaults.resendCap);
  const [wait, max] = [parseDuration(after.value), parseDuration(cap.value)];
  // Skip the comparison if either duration is zero, which the schema check already reports as an error.
  if (wait && max && max < wait) {
    document.report(
      inner(cap.at, after.at),
      `resendCap (${cap.value}) must not be less than resendAfter (${after.value})`,
    );
  }

  const params = found(['limits', 'maxParams'], serviceDefaults.limits.maxParams);
  const message = own(session, 'maxMessage') ?? sessionDefaults.maxMessage;
  const [paramsBytes, messageBytes] = [parseSize(params.value), parseSize(message)];
  if (paramsBytes !== undefined && messageBytes !== undefined && paramsBytes >= messageBytes) {
    const at = params.at ?? (Object.hasOwn(session, 'maxMessage') ? ['session', 'maxMessage'] : service.at);
    document.report(at, `limits.maxParams (${params.value}) must be less than session.maxMessage (${message})`);
  }
}
