import type { BodySchema } from '../bodies/boundary.js';
import { section } from '../options/containers.js';
import { asDictionary, type Dictionary, own, type Path } from '../options/json.js';
import type { Files, Table } from '../options/option.js';
import { serviceOptions } from '../options/tables/streams.js';
import {
  type ConfiguredSource,
  MIN_SECRET,
  type SourceDefinition,
  type SourceServiceDefinition,
  type SourcesDefinition,
} from './definitions.js';
import { postsOnce } from './kinds/http.js';
import { kinds } from './kinds/index.js';
import type { ServiceSourceInput, SourceInput } from './schema.js';
import { escapeFields } from './template-fields.js';

/** The keys of a service that its source depends on. */
export interface ServiceWithSource {
  readonly code: number | string;
  readonly name?: string;
  readonly keep?: unknown;
  readonly retry?: unknown;
  readonly cache?: string | undefined;
  readonly loadWait?: string | undefined;
  readonly providers?: unknown;
  readonly perUser?: boolean;
  readonly body?: BodySchema;
  readonly limits?: { readonly maxKept?: unknown };
  readonly source?: ServiceSourceInput;
}

/** What has come from the environment or from files. */
export interface Substitutions {
  readonly hidden: ReadonlyMap<string, string>;
  literalOf<T>(value: T, path: Path): T;
}

export const kindOf = (given: Dictionary) => kinds.find(({ name }) => given[name] !== undefined)!;
const read = (options: Table, given: Dictionary, files?: Files) => section('', options).required().read(given, files);
const accountIn = ({ account }: SourceInput | ServiceSourceInput) => account !== undefined && { account };

/** The default `keep` of a service with a source. A source sends only changes, so late subscribers need a snapshot. */
export const keepOfSource = (given: ServiceSourceInput): 'last' | 'lastPerKey' =>
  kinds.some(({ service }) => service.hasKeys?.(given)) ? 'lastPerKey' : 'last';

/**
 * Whether the `source` of a service has a single request that may have an effect, which a module's hook `request` can
 * give to any. Only the service's own `retry` repeats it.
 */
export function mayActOnce(given: unknown, sources: unknown): boolean {
  const { once, name } = asDictionary(given);
  return postsOnce(given) || (once === true && 'module' in asDictionary(own(asDictionary(sources), String(name))));
}

/** Groups the services by their source. A command has the name of its service. */
export function configuredSources(services: readonly ServiceWithSource[]): ConfiguredSource[] {
  const codes = new Map<string, number[]>();
  for (const service of services) {
    if (service.source === undefined) continue;
    const name = service.source.name ?? service.name ?? String(service.code);
    codes.getOrInsert(name, []).push(Number(service.code));
  }
  const open = new Set(services.flatMap(({ code, providers }) => (providers === undefined ? [] : Number(code))));
  return [...codes].map(([name, list]) => ({ name, codes: list, reserved: list.filter((code) => !open.has(code)) }));
}

/**
 * Builds the definition of the given services and their sources from validated input. Returns undefined if none of the
 * services has a source.
 */
export function buildSources(
  inputs: Readonly<Record<string, SourceInput>>,
  services: readonly ServiceWithSource[],
  files: Files,
  placeholders: Substitutions,
): SourcesDefinition | undefined {
  const served = services.filter(({ source }) => source !== undefined);
  if (served.length === 0) return undefined;
  const names = new Set(served.flatMap(({ source }) => source?.name ?? []));
  const built = [...names].map((name) => ({ name, ...buildSource(inputs[name]!, files) }));
  const secrets = [...placeholders.hidden.keys(), ...built.flatMap(({ credentials }) => credentials)]
    .filter((secret) => secret.length >= MIN_SECRET)
    .flatMap((secret) => [
      secret,
      encodeURIComponent(secret.toWellFormed()),
      JSON.stringify(secret).slice(1, -1),
      escapeFields(secret),
    ]);
  return {
    sources: Object.fromEntries(built.map(({ name, definition }) => [name, definition])),
    services: served.map((service) => buildService(service, inputs, files.resolve('.'))),
    secrets: [...new Set(secrets)].sort((a, b) => b.length - a.length),
  };
}

function buildSource(given: SourceInput, files: Files): { definition: SourceDefinition; credentials: string[] } {
  const source = kindOf(given).source!;
  const values = read(source.options, given, files) as never;
  const definition = { ...(source.build(values) as SourceDefinition), ...accountIn(given) };
  return { definition, credentials: source.credentials?.(values) ?? [] };
}

function buildService(
  service: ServiceWithSource,
  sources: Readonly<Record<string, SourceInput>>,
  directory: string,
): SourceServiceDefinition {
  const code = Number(service.code);
  const given = service.source!;
  const kind = kindOf(given.name === undefined ? given : sources[given.name]!);
  const retention = { keep: service.keep ?? keepOfSource(given), maxKept: service.limits?.maxKept };
  const origin = given.name === undefined ? { name: service.name ?? String(code), directory } : { source: given.name };
  const retry =
    service.retry !== undefined
      ? { retry: serviceOptions.retry.read(service.retry as boolean) ?? false }
      : mayActOnce(given, sources) && { retry: false, ...(!postsOnce(given) && { repeatsReads: true }) };
  const loadWait = given.every === undefined ? serviceOptions.loadWait.read(service.loadWait) : undefined;
  const shared = sources[given.name ?? ''];
  const saveResults = given.every !== undefined && (given.saveResults ?? shared?.saveResults);
  const maxSavedAge = saveResults && (given.maxSavedAge ?? shared?.maxSavedAge);
  return {
    kind: kind.name,
    code,
    ...origin,
    ...accountIn(given),
    retention,
    ...retry,
    ...((given.name === undefined ? loadWait !== undefined : loadWait === 0) && { loadWait }),
    ...(service.perUser && { perUser: true }),
    ...(service.body !== undefined && { contractBody: service.body }),
    ...(given.once && serviceOptions.cache.read(service.cache) !== undefined && { isCached: true }),
    ...read(kind.service.options, maxSavedAge ? { ...given, maxSavedAge } : given),
    ...(saveResults && { saveResults }),
  } as SourceServiceDefinition;
}
