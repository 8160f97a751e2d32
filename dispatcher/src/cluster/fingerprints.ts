// Nodes of different minor versions compare these hashes, so an unchanged file must keep them.
import { writeJson } from '@trunkline/proto/internal';
import { hashOf } from '../core/hash.js';
import type { AnyOption } from '../options/option.js';
import { queueOptions } from '../options/tables/queues.js';
import { serviceOptions } from '../options/tables/streams.js';
import type { Configuration } from '../routing/configuration.js';
import type { Lease } from './ports.js';

type OptionTable = Readonly<Record<string, AnyOption>>;

export type Fingerprints = Required<Pick<Lease, 'table' | 'access' | 'queues' | 'sources'>>;

/** Returns a function that leaves out every option with its default value, so that adding an option changes no hash. */
function withoutDefaults(table: OptionTable): (values: object) => object {
  const options = Object.entries(table);
  const defaults = new Map(options.map(([key, option]) => [option.traits.field ?? key, option.read(undefined)]));
  const isHashed = ([key, value]: [string, unknown]) =>
    !defaults.has(key) || JSON.stringify(value) !== JSON.stringify(defaults.get(key));
  return (values) => Object.fromEntries(Object.entries(values).filter(isHashed));
}

/** @param homes The assignment of queues to nodes, as a canonical string. */
export function fingerprintsOf(
  { services, queues, access, tokens }: Configuration,
  homes: string,
): Omit<Fingerprints, 'sources'> {
  const ofService = withoutDefaults(serviceOptions);
  const ofLimits = withoutDefaults(serviceOptions.limits.traits.fields!);
  const ofQueue = withoutDefaults(queueOptions);
  const hashedServices = services.map(
    ({ kind: _, isFeed: __, sourceTimeout: ___, lacksAttributes: ____, ...service }) =>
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
