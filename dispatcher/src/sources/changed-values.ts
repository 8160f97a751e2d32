import { sameValue } from '../options/json.js';
import type { SourceServiceDefinition, SourcesDefinition } from './definitions.js';
import type { EndpointDefinition } from './kinds/endpoint.js';

/** A service together with the definition of its source, which for a command is the service itself. */
interface Setup {
  readonly service: SourceServiceDefinition;
  readonly source: object;
}

/**
 * The options of a polled service that change neither its requests nor the selection. Saved results are found by the ID of
 * their batch, which has the zeros and leaves the other two out.
 */
export const POLL_LIMITS = {
  every: 0,
  maxPages: 0,
  maxProcesses: 0,
  timeout: 0,
  retry: 0,
  saveResults: undefined,
  maxSavedAge: undefined,
};

/** The options of any service that do not affect its values. */
const TIMING = { ...POLL_LIMITS, retention: 0, loadWait: 0, silence: 0, resumes: 0, name: 0, source: 0 };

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
  proxy: 0,
};

/** The options of `oauth` that do not choose the account. */
const LOGIN_LIMITS = {
  refreshTokenLifetime: 0,
  token: 0,
  sessionCookie: 0,
  expiresIn: 0,
  send: 0,
  refusalWait: 0,
  success: 0,
};

/** Whether the values that streams have may differ from those that the new definitions would select. */
export function changesValues(previous: Setup, next: Setup): boolean {
  // A feed of changes cannot send its values again, so they outlast a rotation and new rules for other messages.
  const isChanges = next.service.loadWait === 0 && !('once' in next.service);
  const shapeOf = ({ service, source }: Setup) => {
    const given = source as Partial<EndpointDefinition> & { open?: unknown; account?: string };
    const { url, headers, query, oauth, options, tls, module, open, account } = given;
    const own = { ...service, ...TIMING, ...(isChanges && { errors: 0, keepalives: 0, unsubscribe: 0 }) };
    if (isChanges && account !== undefined) return [{ ...own, env: 0 }, url, module, account];
    // Any of these may name an account.
    const login = oauth && { ...oauth, ...LOGIN_LIMITS };
    return [own, url, module, account, headers, query?.toSorted(), login, options, tls?.cert, open];
  };
  return !sameValue(shapeOf(previous), shapeOf(next));
}

/** Whether a running source can take a definition over without repeating its requests. A WebSocket always reconnects. */
export function canRenew(previous: EndpointDefinition, next: EndpointDefinition): boolean {
  const shapeOf = ({ tls, oauth, ...rest }: EndpointDefinition) => ({
    ...rest,
    ...HTTP_LIMITS,
    cert: tls?.cert,
    oauth: oauth && { ...oauth, ...LOGIN_LIMITS },
  });
  return 'budget' in previous ? sameValue(shapeOf(previous), shapeOf(next)) : sameValue(previous, next);
}

/** Whether two definitions of a service are equal, or poll the same values. */
export function keepsResults(previous: SourceServiceDefinition, next: SourceServiceDefinition): boolean {
  const shapeOf = (service: SourceServiceDefinition) => ('every' in service ? { ...service, ...POLL_LIMITS } : service);
  return sameValue(shapeOf(previous), shapeOf(next));
}

function keepsRunning(previous: Setup, next: Setup): boolean {
  if (!keepsResults(previous.service, next.service)) return false;
  return (
    !('source' in next.service) || canRenew(previous.source as EndpointDefinition, next.source as EndpointDefinition)
  );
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
}

export function changedSources(before?: SourcesDefinition, after?: SourcesDefinition): ChangedSources {
  const setupsOf = ({ sources = {}, services = [] }: Partial<SourcesDefinition> = {}) =>
    new Map(
      services.map((service) => [
        service.code,
        { service, source: 'source' in service ? sources[service.source]! : service },
      ]),
    );
  const [previous, next] = [setupsOf(before), setupsOf(after)];
  const edited = [...previous.keys()].filter((code) => !sameValue(previous.get(code), next.get(code)));
  const removedOr = (test: (previous: Setup, next: Setup) => boolean) =>
    new Set(edited.filter((code) => !next.has(code) || test(previous.get(code)!, next.get(code)!)));
  return {
    edited: new Set(edited),
    removed: new Set(edited).difference(next),
    restarted: removedOr((setup, fresh) => !keepsRunning(setup, fresh)),
    outdated: new Set(next.keys()).difference(previous).union(removedOr(changesValues)),
  };
}
