import { sameValue } from '../options/json.js';
import { OptionChanges } from '../options/reload.js';
import { settings } from '../options/tables/top-level.js';
import { changedSources } from '../sources/changed-values.js';
import { reservedCodes, sourceProviders } from '../sources/definitions.js';
import type { Configuration, CurveDefinition, ListenDefinition, ModuleReference } from './configuration.js';
import type { InheritedOption, ServiceDefinition } from './service.js';

/** A changed entry of the forwarding table. Entries are identified by their code range. */
export interface ServiceChange {
  readonly before: ServiceDefinition;
  readonly after: ServiceDefinition;
  /** Names of the fields that differ. */
  readonly fields: readonly string[];
}

export interface TableDiff {
  readonly added: readonly ServiceDefinition[];
  readonly removed: readonly ServiceDefinition[];
  readonly changed: readonly ServiceChange[];
}

/**
 * Compares two forwarding tables by value, ignoring order. Adding or removing a narrower range can move a code between
 * two unchanged entries. To detect that, pass `before.find(code)` and `after.find(code)` to `changedFields`.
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

/** The fields of a definition whose change shows in other options. */
const DERIVED = ['kind', 'inherits', 'sourceTimeout', 'lacksAttributes'];

/** Returns the names of the options whose values differ between two service definitions. */
export function changedFields(a: ServiceDefinition, b: ServiceDefinition): string[] {
  const names = new Set([...Object.keys(a), ...Object.keys(b)]) as Set<keyof ServiceDefinition>;
  const isChanged = (name: keyof ServiceDefinition) => !sameValue(a[name], b[name]) || changesOrigin(a, b, name);
  const changed = [...names].filter((name) => !DERIVED.includes(name) && isChanged(name));
  return [...new Set(changed.map((name) => (name === 'isFeed' ? 'keep' : name)))];
}

/** Whether a relayed service starts or stops inheriting an option, which is a change even if the value here is equal. */
function changesOrigin({ inherits: one }: ServiceDefinition, { inherits: other }: ServiceDefinition, field: string) {
  const option = (field === 'limits' ? 'maxKept' : field) as InheritedOption;
  return one !== undefined && other !== undefined && one.includes(option) !== other.includes(option);
}

export interface ConfigurationDiff {
  readonly services: TableDiff;
  /** Changed settings outside the forwarding table that a reload applies. */
  readonly live: readonly string[];
  /** Changed settings that need a restart. */
  readonly restart: readonly string[];
  /** Whether the two configurations are equivalent. */
  readonly unchanged: boolean;
}

/** Adds the services whose source has changed, because the forwarding table does not contain sources. */
function withChangedSources(diff: TableDiff, before: Configuration, after: Configuration): TableDiff {
  const { edited } = changedSources(before.sources, after.sources);
  const [had, has] = [before, after].map(
    ({ sourceServices = [] }) => new Set(sourceServices.flatMap(({ codes }) => codes)),
  );
  const isChanged = (code: number) => edited.has(code) || had!.has(code) !== has!.has(code);
  const old = new Map(before.services.map((service) => [rangeOf(service), service]));
  const changed = after.services.flatMap((service) => {
    const was = old.get(rangeOf(service));
    if (was === undefined) return [];
    const fields = changedFields(was, service);
    if (service.from === service.to && isChanged(service.from)) fields.push('source');
    return fields.length === 0 ? [] : { before: was, after: service, fields };
  });
  return { ...diff, changed };
}

// Listeners and modules are compared one by one.
const { listen: _, modules: __, ...plainSettings } = settings;

/** Reports what a reload would change. The order of `listen` is ignored. */
export function diffConfigurations(before: Configuration, after: Configuration): ConfigurationDiff {
  const table = { ...after, services: effectiveServices(after, before) };
  const services = withChangedSources(diffTables(before, table), before, table);
  const changes = new OptionChanges();
  const { live, restart } = changes;
  if (!sameValue(addressesOf(before), addressesOf(after))) restart.add('listen');
  changes.ofTable(plainSettings, before, after);
  if (before.auditFile !== after.auditFile) live.add('access.audit');
  if (!sameValue(byCode(before), byCode(after))) live.add('queues');
  if ((['sources', 'sourceServices', 'sourcesHash'] as const).some((key) => !sameValue(before[key], after[key])))
    live.add('sources');
  if (!sameValue(before.contractSchemas, after.contractSchemas)) live.add('contracts');
  if (!sameValue(before.relayTokens ?? {}, after.relayTokens ?? {})) live.add('token');
  if (!sameValue(before.serverKeys, after.serverKeys)) live.add('serverKey');
  for (const name of changedListening(before, after)) live.add(name);
  for (const kind of Object.keys(after.modules) as (keyof Configuration['modules'])[]) {
    for (const name of changedModules(before.modules[kind], after.modules[kind]))
      restart.add(`modules.${kind}.${name}`);
  }
  const entries = services.added.length + services.removed.length + services.changed.length;
  return { services, live: [...live], restart: [...restart], unchanged: entries + live.size + restart.size === 0 };
}

/**
 * Returns the new configuration, except that settings that need a restart keep their current values. Every later reload
 * therefore reports those settings as changed again.
 */
export function withRestartSettings(next: Configuration, running: Configuration): Configuration {
  const listen = keptListen(running.listen, next.listen);
  const services = effectiveServices(next, running);
  return { ...new OptionChanges().ofTable(plainSettings, running, next), listen, services, modules: running.modules };
}

/** The default `providers` of a service with a source depends on `cluster`, so it changes only at a restart. */
function effectiveServices(next: Configuration, { cluster }: Configuration): readonly ServiceDefinition[] {
  if ((next.cluster === undefined) === (cluster === undefined)) return next.services;
  const reserved = reservedCodes(next.sourceServices);
  const providers = sourceProviders(cluster !== undefined);
  return next.services.map((service) =>
    service.from === service.to && reserved.includes(service.from) ? { ...service, providers } : service,
  );
}

/** Returns the CURVE settings in effect after a reload. Only the entries of the allowlist can change. */
export const keptCurve = (before: CurveDefinition | undefined, after: CurveDefinition | undefined) =>
  new OptionChanges().of(settings.curve, before, after);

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

/** Returns the listeners in effect after a reload: the existing addresses with their new options. */
export function keptListen(
  before: readonly ListenDefinition[],
  after: readonly ListenDefinition[],
): readonly ListenDefinition[] {
  return before.map((one) => after.find(({ address }) => address === one.address) ?? one);
}
