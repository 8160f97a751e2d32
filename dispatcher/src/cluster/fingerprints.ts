// Nodes of different releases compare these hashes, so an unchanged file must keep them.

import { writeJson } from '@trunkline/proto/internal';
import { hashOf } from '../core/hash.js';
import type { AnyOption } from '../options/option.js';
import { queueOptions } from '../options/tables/queues.js';
import { serviceOptions } from '../options/tables/streams.js';
import type { Configuration } from '../routing/configuration.js';
import type { Lease } from './ports.js';

type OptionTable = Readonly<Record<string, AnyOption>>;

export type Fingerprints = Required<Pick<Lease, 'table' | 'access' | 'queues' | 'sources'>>;

/** The options that release 1.0.0 hashes even at their defaults. Never add to these lists. */
const RELEASED_SERVICE_OPTIONS = [
  ...['providers', 'sendHandler', 'returnHandlers', 'overflow', 'resendAfter', 'resendCap', 'probeAfter'],
  ...['probeMisses', 'requestWindow', 'linger', 'keep', 'latestRate', 'limits', 'onProbe'],
];
const RELEASED_LIMITS = ['maxStreams', 'maxSubscribers', 'maxParams', 'maxKept'];
const RELEASED_QUEUE_OPTIONS = [
  ...['storage', 'maxMessages', 'maxBytes', 'full', 'maxAge', 'retain', 'messageTtl', 'ackTimeout', 'retry'],
  ...['maxDeliveries', 'deadLetter', 'deduplication', 'maxMessage'],
];

/** Returns a function that leaves out every option that was added after release 1.0.0 and has its default value. */
function withoutLaterDefaults(table: OptionTable, released: readonly string[]): (values: object) => object {
  const later = Object.entries(table).filter(([key]) => !released.includes(key));
  const defaults = new Map(later.map(([key, option]) => [option.traits.field ?? key, option.read(undefined)]));
  const isHashed = ([key, value]: [string, unknown]) =>
    !defaults.has(key) || JSON.stringify(value) !== JSON.stringify(defaults.get(key));
  return (values) => Object.fromEntries(Object.entries(values).filter(isHashed));
}

/** @param homes The assignment of queues to nodes, as a canonical string. */
export function fingerprintsOf(
  { services, queues, access, tokens }: Configuration,
  homes: string,
): Omit<Fingerprints, 'sources'> {
  const ofService = withoutLaterDefaults(serviceOptions, RELEASED_SERVICE_OPTIONS);
  const ofLimits = withoutLaterDefaults(serviceOptions.limits.traits.fields!, RELEASED_LIMITS);
  const ofQueue = withoutLaterDefaults(queueOptions, RELEASED_QUEUE_OPTIONS);
  const hashedServices = services.map(({ kind: _, ...service }) =>
    ofService({ ...service, limits: ofLimits(service.limits) }),
  );
  const hashedQueues = queues.map((queue) => ({ ...queue, options: ofQueue(queue.options) }));
  const hash = (text: string) => hashOf(text).toString(16);
  return {
    table: hash(writeJson([hashedServices, homes])!),
    access: hash(writeJson([access ?? null, tokens])!),
    queues: hash(JSON.stringify(hashedQueues.sort((a, b) => a.code - b.code))),
  };
}
