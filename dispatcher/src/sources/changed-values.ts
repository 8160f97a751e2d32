import { writeJson } from '@trunkline/proto';
import { sameValue } from '../options/json.js';
import type { SourceServiceDefinition, SourcesDefinition } from './definitions.js';
import type { EndpointDefinition } from './kinds/endpoint.js';

/** A service together with the definition of its source, which for a command is the service itself. */
interface Setup {
  readonly service: SourceServiceDefinition;
  readonly source: object;
}

/** The options of a service that do not affect its values. */
const TIMING = {
  retention: 0,
  every: 0,
  maxPages: 0,
  maxProcesses: 0,
  timeout: 0,
  silence: 0,
  retry: 0,
  name: 0,
  source: 0,
  env: 0,
};

/** Whether the values that streams have may differ from those that the new definitions would select. */
export function changesValues(previous: Setup, next: Setup): boolean {
  const shapeOf = ({ service, source }: Setup) => {
    // The query of a URL can contain credentials.
    const { url, module, settings } = source as { url?: string; module?: unknown; settings?: unknown };
    return writeJson({ ...service, ...TIMING, url: url?.split('?')[0], module, settings });
  };
  return shapeOf(previous) !== shapeOf(next);
}

/** Leaves out the credentials, which a running source takes over without repeating its requests. */
export const withoutCredentials = ({
  url,
  headers,
  query = [],
  oauth,
  open,
  options = {},
  secretOptions = [],
  ...rest
}: EndpointDefinition & { open?: unknown }) => ({
  ...rest,
  // The URL of a feed includes its query.
  url: url.replaceAll(/=[^&]*/g, ''),
  headers: Object.entries(headers).map(([name, value]) => (name.startsWith('accept') ? [name, value] : name)),
  query: query.map((pair) => pair.split('=')[0]),
  oauth: oauth?.url,
  options: Object.entries(options).map(([name, value]) => (secretOptions.includes(name) ? name : [name, value])),
});

function changesOnlyCredentials(previous: Setup, next: Setup): boolean {
  const [before, after] = [previous, next].map(({ service, source }) => ({
    service,
    source: 'source' in service && 'url' in source ? withoutCredentials(source as EndpointDefinition) : source,
  }));
  return sameValue(before, after);
}

/** The codes of the services whose sources a reload changes. */
export interface ChangedSources {
  /** Their running streams start again, unless they are also `renewed`. */
  readonly restarted: ReadonlySet<number>;
  /** Their values may differ. */
  readonly outdated: ReadonlySet<number>;
  /** Only their credentials differ, so their streams and cached answers keep their values. */
  readonly renewed: ReadonlySet<number>;
}

export function changedSources(before?: SourcesDefinition, after?: SourcesDefinition): ChangedSources {
  const setupsOf = ({ sources = {}, services = [] }: Partial<SourcesDefinition> = {}) =>
    new Map(
      services.map((service) => [
        service.code,
        { service, source: 'source' in service ? sources[service.source]! : service },
      ]),
    );
  const next = setupsOf(after);
  const changed = { restarted: new Set<number>(), outdated: new Set<number>(), renewed: new Set<number>() };
  const previous = setupsOf(before);
  for (const code of next.keys()) if (!previous.has(code)) changed.outdated.add(code);
  for (const [code, setup] of previous) {
    const fresh = next.get(code);
    if (!sameValue(setup, fresh)) changed.restarted.add(code);
    if (fresh === undefined || changesValues(setup, fresh)) changed.outdated.add(code);
    else if (changed.restarted.has(code) && changesOnlyCredentials(setup, fresh)) changed.renewed.add(code);
  }
  return changed;
}
