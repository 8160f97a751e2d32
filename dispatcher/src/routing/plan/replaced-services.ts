import type { Configuration } from '../configuration.js';
import type { ServiceDefinition } from '../service.js';
import { groupClients } from './clients.js';
import { common, extraPermissions } from './permission-changes.js';

const rangeOf = ({ from, to }: ServiceDefinition) => (from === to ? String(from) : `${from}-${to}`);

/**
 * Returns the entries of `next` that take over the codes of a different service. Another name alone is a rename. It
 * means a different service if either name is also used at other codes, or if the source or the clients are new too.
 * @param otherSources The codes whose source now delivers other data.
 */
export function replacedServices(
  running: Configuration,
  next: Configuration,
  otherSources: ReadonlySet<number>,
): ServiceDefinition[] {
  const named = ({ services }: Configuration) => services.filter((service) => service.name !== rangeOf(service));
  const previous = new Map(named(running).map((service) => [rangeOf(service), service.name]));
  const renamed = named(next).filter((service) => (previous.get(rangeOf(service)) ?? service.name) !== service.name);
  if (renamed.length === 0) return [];
  const [oldNames, newNames] = [new Set(previous.values()), new Set(next.services.map(({ name }) => name))];
  const gained = groupClients(running, next).flatMap(({ before, after }) => {
    const { subscribe, provide } = extraPermissions(after, before).codes;
    return [subscribe, provide];
  });
  return renamed.filter(
    (service) =>
      oldNames.has(service.name) ||
      newNames.has(previous.get(rangeOf(service))!) ||
      otherSources.has(service.from) ||
      gained.some((codes) => common([service], codes).length > 0),
  );
}
