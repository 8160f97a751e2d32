import { parseAddress } from '@trunkline/proto/internal';
import { asDictionary, asList, type Dictionary } from '../options/json.js';
import { clusterOptions } from '../options/tables/cluster.js';
import { sessionDefaults } from '../options/tables/peers.js';
import { parseDuration, parseSize } from '../options/units.js';
import type { JsonDocument } from './document.js';
import type { ReferencedFiles } from './referenced-files.js';

/**
 * Minimum duration of a node's cluster membership lease, in heartbeat intervals. Providers take up to four intervals to
 * detect that a node has failed, and no other node may take over that node's subscriptions before then.
 */
const MIN_LEASE_HEARTBEATS = 4;

/** Smallest log that leaves room for messages next to an empty database and its write-ahead log. */
const MIN_LOG_BYTES = 64 * 1024 * 1024;

/** Reports cluster settings that would duplicate upstream subscriptions or isolate the node. */
export function checkCluster(document: JsonDocument, root: Dictionary, files: ReferencedFiles): void {
  if (!Object.hasOwn(root, 'cluster')) return;
  const cluster = asDictionary(root.cluster);
  checkTimes(document, cluster, asDictionary(root.session));
  checkServers(document, cluster);
  checkAddress(document, cluster, root);
  checkFiles(document, cluster, files);
  checkHomes(document, cluster, root);
  checkReplication(document, cluster, root);
  for (const [index, { record, upstream = asDictionary(root.defaults).upstream }] of asList(root.services)
    .map(asDictionary)
    .entries()) {
    if (record === undefined || upstream !== 'each') continue;
    document.report(
      ['services', index, 'record'],
      'cannot be combined with "upstream": "each", because every node would record its own copy',
      'key',
    );
  }
}

/**
 * Checks that every queue is assigned to a cluster node. A queue and its dead letter queue must be on the same node,
 * and so must all AMQP queues.
 */
function checkHomes(document: JsonDocument, cluster: Dictionary, root: Dictionary): void {
  const remedy = 'set "cluster.home" to the same node name on all nodes';
  if (Object.hasOwn(root, 'amqp') && cluster.home === undefined) {
    document.report(['amqp'], `AMQP queues need a home node: ${remedy}`, 'key');
  }
  const queues = [...asList(root.services).map(asDictionary).entries()].filter(([, { kind }]) => kind === 'queue');
  const homes = new Map(queues.map(([, { code, home }]) => [code, home ?? cluster.home]));
  for (const [index, { home = cluster.home, deadLetter, amqp }] of queues) {
    const at = ['services', index];
    const other = homes.get(deadLetter) ?? home;
    if (home === undefined) document.report(at, `this queue needs a home node: set its "home", or ${remedy}`);
    else if (other !== home) {
      document.report(
        [...at, 'deadLetter'],
        `the dead letter queue has the home node ${other}, but must have the same home node as this queue (${home})`,
      );
    } else if (amqp !== undefined && home !== (cluster.home ?? home)) {
      document.report([...at, 'home'], `a queue with an AMQP name must have the home node ${cluster.home}`);
    }
  }
}

/** Checks the settings that a list in `cluster.home` requires. */
function checkReplication(document: JsonDocument, cluster: Dictionary, root: Dictionary): void {
  const { home, node, nats, replicas, maxLogBytes } = cluster;
  if (!Array.isArray(home)) {
    for (const key of ['maxLogBytes', 'confirmAfter'].filter((name) => Object.hasOwn(cluster, name)))
      document.report(['cluster', key], 'applies only if "cluster.home" is a list of nodes', 'key');
    return;
  }
  if ((parseSize(maxLogBytes) ?? MIN_LOG_BYTES) < MIN_LOG_BYTES)
    document.report(['cluster', 'maxLogBytes'], 'must be at least 64MiB');
  if (replicas === 2 || (replicas === undefined && asList(nats).length < 3)) {
    const remedy =
      'list three servers in "nats" or set "replicas" to 3, or set "replicas" to 1 to accept a single server';
    document.report(
      ['cluster', replicas === 2 ? 'replicas' : 'home'],
      `replicated queues need three NATS servers: ${remedy}`,
    );
  }
  if (home.includes(node) && root.dataDirectory === undefined)
    document.report(['cluster', 'home'], `node ${node} keeps a copy of the queues, so it needs a "dataDirectory"`);
  for (const [index, service] of asList(root.services).map(asDictionary).entries()) {
    if (!home.includes(service.home)) continue;
    const remedy = 'remove "home" to replicate the queue, or name a node outside the list';
    document.report(['services', index, 'home'], `node ${service.home} is listed in "cluster.home": ${remedy}`);
  }
}

function checkTimes(document: JsonDocument, cluster: Dictionary, session: Dictionary): void {
  const leaseText = cluster.lease ?? clusterOptions.lease.schema.default;
  const graceText = cluster.grace ?? clusterOptions.grace.schema.default;
  const beatText = session.heartbeat ?? sessionDefaults.heartbeat;
  const [lease, grace, heartbeat] = [leaseText, graceText, beatText].map(parseDuration);
  const at = ['cluster', Object.hasOwn(cluster, 'lease') ? 'lease' : 'name'];
  if (lease === undefined) return;
  if (heartbeat !== undefined && lease < heartbeat * MIN_LEASE_HEARTBEATS) {
    const min = `${MIN_LEASE_HEARTBEATS} times session.heartbeat (${beatText})`;
    document.report(at, `the lease (${leaseText}) must be at least ${min} to prevent duplicate upstream subscriptions`);
  }
  if (grace !== undefined && grace >= lease) {
    const where = ['cluster', Object.hasOwn(cluster, 'grace') ? 'grace' : 'lease'];
    document.report(where, `the grace period (${graceText}) must be shorter than the lease (${leaseText})`);
  }
}

function checkServers(document: JsonDocument, cluster: Dictionary): void {
  let first: string | undefined;
  for (const [index, server] of asList(cluster.nats).entries()) {
    if (typeof server !== 'string') continue;
    const at = ['cluster', 'nats', index];
    if (!URL.canParse(server)) {
      document.report(at, 'invalid address; use nats://HOST:PORT');
      continue;
    }
    const { username, password } = new URL(server);
    const shown = `${username}:${password}`;
    if (!isPercentEncoded(shown)) document.report(at, 'write "%" as "%25" in the user, password or token');
    first ??= shown;
    if (shown !== first) document.report(at, 'all NATS addresses must have the same user, password or token');
    if (username !== '' && Object.hasOwn(cluster, 'credentialsFile')) {
      document.report(at, 'set credentials either in the address or in "credentialsFile", not in both');
    }
  }
}

function isPercentEncoded(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}

function checkAddress(document: JsonDocument, cluster: Dictionary, root: Dictionary): void {
  const { address } = cluster;
  if (typeof address !== 'string' || address === '') return;
  const at = ['cluster', 'address'];
  try {
    const { scheme } = parseAddress(address);
    if (Object.hasOwn(root, 'curve') && (scheme === 'tcp' || scheme === 'ipc')) {
      document.report(
        at,
        'with "curve", nodes connect to each other over wss:// or NATS: use a wss:// address or omit this key',
      );
    }
  } catch (error) {
    document.report(at, (error as Error).message);
  }
}

function checkFiles(document: JsonDocument, cluster: Dictionary, files: ReferencedFiles): void {
  const tls = asDictionary(cluster.tls);
  files.check(['cluster', 'credentialsFile'], cluster.credentialsFile, String);
  for (const name of ['caFile', 'certificateFile', 'keyFile']) files.check(['cluster', 'tls', name], tls[name], String);
  if (Object.hasOwn(tls, 'certificateFile') !== Object.hasOwn(tls, 'keyFile')) {
    document.report(['cluster', 'tls'], '"certificateFile" and "keyFile" must be set together');
  }
}
