import { writeJson } from '@trunkline/proto/internal';
import { sameValue } from '../options/json.js';
import type { SourceServiceDefinition, SourcesDefinition } from './definitions.js';
import type { EndpointDefinition } from './kinds/endpoint.js';

/** A service together with the definition of its source, which for a command is the service itself. */
interface Setup {
  readonly service: SourceServiceDefinition;
  readonly source: object;
}

/** The options that the ID of a batch leaves out, because saved results are found by that ID. */
const UNIDENTIFYING = { saveResults: undefined, maxSavedAge: undefined };
/** The options of a service that do not affect its values. */
const TIMING = {
  retention: 0,
  loadWait: 0,
  every: 0,
  maxPages: 0,
  maxProcesses: 0,
  timeout: 0,
  silence: 0,
  retry: 0,
  resumes: 0,
  name: 0,
  source: 0,
  env: 0,
  ...UNIDENTIFYING,
};
/** The options of an HTTP source that change neither its requests nor the selection. */
const HTTP_LIMITS = {
  budget: 0,
  concurrency: 0,
  maxUrls: 0,
  maxStreams: 0,
  timeout: 0,
  maxBody: 0,
  grace: 0,
  silence: 0,
  errors: 0,
  retryAfter: 0,
  earlierDate: 0,
  proxy: 0,
};
/** The same for a polled service. */
export const POLL_LIMITS = { every: 0, maxPages: 0, maxProcesses: 0, timeout: 0, retry: 0, ...UNIDENTIFYING };

/** Whether the values that streams have may differ from those that the new definitions would select. */
export function changesValues(previous: Setup, next: Setup): boolean {
  const shapeOf = ({ service, source }: Setup) => {
    // The query of a URL can contain credentials.
    const { url, module, settings } = source as { url?: string; module?: unknown; settings?: unknown };
    return writeJson({ ...service, ...TIMING, url: url?.split('?')[0], module, settings });
  };
  return shapeOf(previous) !== shapeOf(next);
}

/** A WebSocket applies its limits when it connects, so they stay. So does a client certificate, which names an account. */
const withoutLimits = (source: EndpointDefinition): object =>
  'budget' in source ? { ...source, ...HTTP_LIMITS, tls: source.tls?.cert } : source;

/** What is not a credential in `headers`, `query`, `options` and `open` remains in `settings`. */
const withoutCredentials = ({
  url,
  headers,
  query = [],
  oauth,
  open,
  options,
  ...rest
}: EndpointDefinition & { open?: unknown }) => ({
  ...withoutLimits(rest as EndpointDefinition),
  // The URL of a feed includes its query.
  url: url.replaceAll(/=[^&]*/g, ''),
  headers: Object.keys(headers).sort(),
  query: query.map((pair) => pair.split('=')[0]).sort(),
  oauth: oauth?.url,
});

/** Whether a running source can take a definition over without repeating its requests. */
export const canRenew = (previous: EndpointDefinition, next: EndpointDefinition): boolean =>
  sameValue(withoutCredentials(previous), withoutCredentials(next));

/** Whether two definitions of a service are equal, or poll the same values. */
export function keepsResults(previous: SourceServiceDefinition, next: SourceServiceDefinition): boolean {
  const shapeOf = (service: SourceServiceDefinition) => ('every' in service ? { ...service, ...POLL_LIMITS } : service);
  return sameValue(shapeOf(previous), shapeOf(next));
}

function changeOf(previous: Setup, next: Setup | undefined): 'limits' | 'credentials' | 'other' {
  if (next === undefined || !keepsResults(previous.service, next.service)) return 'other';
  if (!('source' in next.service)) return 'limits';
  const [before, after] = [previous.source as EndpointDefinition, next.source as EndpointDefinition];
  if (!canRenew(before, after)) return 'other';
  return sameValue(withoutLimits(before), withoutLimits(after)) ? 'limits' : 'credentials';
}

/** The codes of the services whose sources a reload changes. */
export interface ChangedSources {
  /** Their definitions differ in any way. */
  readonly edited: ReadonlySet<number>;
  /** They no longer have a source. */
  readonly removed: ReadonlySet<number>;
  /** Their running streams start again. */
  readonly restarted: ReadonlySet<number>;
  /** Their values may differ. */
  readonly outdated: ReadonlySet<number>;
  /** Their credentials differ, but their streams and cached answers keep their values. */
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
  const changed = {
    edited: new Set<number>(),
    removed: new Set<number>(),
    restarted: new Set<number>(),
    outdated: new Set<number>(),
    renewed: new Set<number>(),
  };
  const previous = setupsOf(before);
  for (const code of next.keys()) if (!previous.has(code)) changed.outdated.add(code);
  for (const [code, setup] of previous) {
    const fresh = next.get(code);
    if (sameValue(setup, fresh)) continue;
    changed.edited.add(code);
    if (fresh === undefined) changed.removed.add(code);
    if (fresh === undefined || changesValues(setup, fresh)) changed.outdated.add(code);
    const change = changeOf(setup, fresh);
    if (change !== 'limits') changed[change === 'credentials' ? 'renewed' : 'restarted'].add(code);
  }
  return changed;
}
