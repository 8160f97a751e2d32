import * as generated from '../generated/payloads.js';
import { type Codec, none, plain, tolerant } from './codec.js';

export { type Codec, hasCutText, type Readable, readPayload } from './codec.js';
export {
  type Accepted,
  accepted,
  cancel,
  type KeyedAccepted,
  type KeyedRequest,
  keyedAccepted,
  keyedRequest,
  MAX_EXECUTION,
  MAX_TRACE_FIELD,
  type Request,
  request,
  requestId,
  type Start,
  StartFrom,
  type Terms,
  type Trace,
  upstream,
  upstreamKey,
  type Written,
  writeAccepted,
  writeRequest,
  writeTracedRequest,
  writeTracedUpstream,
  writeUpstream,
} from './request-payload.js';

/** @internal */
export const status = /* @__PURE__ */ tolerant(generated.status);
/** @internal */
export const gap = /* @__PURE__ */ tolerant(generated.gap);
/** @internal */
export type Gap = generated.Gap;

/** @internal */
export const hello = generated.hello;
/** @internal */
export type Hello = generated.Hello;

/** @internal */
export const welcome = /* @__PURE__ */ tolerant(generated.welcome);
/** @internal */
export type Welcome = generated.Welcome;

/** @internal */
export const heartbeat = generated.heartbeat;
/** @internal */
export type Heartbeat = generated.Heartbeat;
/** @internal */
export const bye = /* @__PURE__ */ tolerant(generated.bye);
/** @internal */
export const credit = generated.credit;

/** @internal */
export const refused = /* @__PURE__ */ tolerant(generated.refused);
/** @internal */
export type Refused = generated.Refused;
/** @internal */
export const end = /* @__PURE__ */ tolerant(generated.end);
/** @internal */
export const notice = generated.notice;
/** @internal */
export type Notice = generated.Notice;
/** @internal */
export const offer = generated.offer;

/**
 * A range of service codes that is relayed through other dispatchers. `path` lists their IDs, nearest first.
 * @internal
 */
export interface Route {
  from: number;
  to: number;
  path: Uint8Array;
}
/**
 * What a dispatcher declares and retains for a range of service codes.
 * @internal
 */
export interface ServiceFacts {
  from: number;
  to: number;
  name: string;
  serves: string;
  keep: string;
  size: number;
  events?: boolean;
  maxKept?: number;
  lingerMs?: number;
  loadWaitMs?: number;
  deadlineMs?: number;
  params?: string;
  body?: string;
  /** Whether the service has a source that sets no attributes. */
  lacksAttributes?: boolean;
}
/** @internal */
export interface Routes {
  /** ID of the sending dispatcher. Empty in a request for the routes. */
  dispatcher: Uint8Array;
  routes: Route[];
  services?: ServiceFacts[];
}
const NO_FACTS: ServiceFacts = { from: 0, to: 0, name: '', serves: '', keep: '', size: 0 };
function readFacts({ maxKept, lingerMs, loadWaitMs, deadlineMs, ...facts }: Partial<ServiceFacts>): ServiceFacts {
  return {
    ...NO_FACTS,
    ...facts,
    ...(maxKept !== undefined && { maxKept: plain(maxKept) as number }),
    ...(lingerMs !== undefined && { lingerMs: plain(lingerMs) as number }),
    ...(loadWaitMs !== undefined && { loadWaitMs: plain(loadWaitMs) as number }),
    ...(deadlineMs !== undefined && { deadlineMs: plain(deadlineMs) as number }),
  };
}
/** @internal */
export const routes: Codec<Routes> = {
  encode: (value) => generated.routes.encode(value),
  decode(bytes) {
    const { dispatcher, routes, services } = generated.routes.decode(bytes);
    return {
      dispatcher,
      routes: routes.map(({ from = 0, to = 0, path = none }) => ({ from, to, path })),
      ...(services.length > 0 && { services: services.map(readFacts) }),
    };
  },
};

/** @internal */
export interface SourceFigures extends Omit<generated.SourceFigures, 'resultAgeMs' | 'lastErrorAgeMs'> {
  lastErrorAgeMs?: number | undefined;
  resultAgeMs?: number | undefined;
}
/**
 * Maximum number of sources in a provider's report. Further sources are ignored.
 * @internal
 * @limit Sources that one runner reports | {count} | Further command sources are not shown, and are active in every
 * runner.
 */
export const MAX_REPORTED_SOURCES = 512;
/** @internal */
export interface SavedRecord extends Omit<generated.SavedRecord, 'shared'> {
  shared?: number;
}
/** The fields of a claim that only some sources have. */
type SavedFields = 'saved' | 'results' | 'failing' | 'resumed' | 'credentials' | 'resets';
/** @internal */
export interface SourceClaim
  extends Omit<generated.SourceClaim, SavedFields>,
    Partial<Pick<generated.SourceClaim, Exclude<SavedFields, 'saved' | 'results'>>> {
  results?: SavedRecord[];
  saved?: SavedRecord[];
}
/** @internal */
export interface SourceReport extends Omit<generated.SourceReport, 'sources' | 'claims'> {
  sources: SourceFigures[];
  claims: SourceClaim[];
}
/** @internal */
export const sourceReport: Codec<SourceReport> = {
  encode: (value) => generated.sourceReport.encode(value),
  decode(bytes) {
    const { sources, claims, ...rest } = generated.sourceReport.decode(bytes);
    return {
      ...rest,
      sources: sources.slice(0, MAX_REPORTED_SOURCES).map((given) => completed(generated.sourceFigures, given)),
      claims: claims.slice(0, MAX_REPORTED_SOURCES).map(({ saved, results, ...given }) => ({
        ...completed(generated.sourceClaim, given),
        saved: recordsOf(saved),
        results: recordsOf(results, MAX_RESULT_RECORDS),
      })),
    };
  },
};

/** @internal */
export interface SourceHandover extends generated.SourceHandover {}
/** @internal */
export interface SourceGrant {
  id: string;
  granted: boolean;
  legacy: SourceHandover | undefined;
  saved?: SavedRecord[];
  resumed?: number;
  reset?: number;
  results?: SavedRecord[];
}
/** @internal */
export interface SourceGrants extends Omit<generated.SourceGrants, 'grants'> {
  grants: SourceGrant[];
}
/** @internal */
export const sourceGrants: Codec<SourceGrants> = {
  encode: (value) => generated.sourceGrants.encode(value),
  decode(bytes) {
    const { grants, ...rest } = generated.sourceGrants.decode(bytes);
    return {
      ...rest,
      grants: grants.map(({ legacy, saved, results, ...given }) => ({
        ...completed(generated.sourceGrant, given),
        legacy: legacy ? completed(generated.sourceHandover, legacy) : undefined,
        saved: recordsOf(saved),
        results: recordsOf(results, MAX_RESULT_RECORDS),
      })),
    };
  },
};

/** Maximum number of records of one source. Further records are ignored. */
const MAX_SOURCE_RECORDS = 4;

/**
 * Maximum number of services of one source that save their results.
 * @internal
 * @limit Services of a source with saved results | {count} | Further services save none.
 */
export const MAX_RESULT_RECORDS = 1024;

function recordsOf(given: readonly Partial<SavedRecord>[] = [], limit = MAX_SOURCE_RECORDS): SavedRecord[] {
  return given.slice(0, limit).map((record) => completed(generated.savedRecord, record));
}

/** @internal */
export interface Invalidation extends generated.Invalidation {}
/** @internal */
export const invalidation: Codec<Invalidation> = generated.invalidation;
/** @internal */
export const queryRun = generated.queryRun;

/** @internal */
export interface Demand extends generated.Demand {}
/** @internal */
export const demand: Codec<Demand> = generated.demand;

/** Fills in the defaults of a nested message. */
function completed<T extends object>(codec: Codec<T>, given: Partial<T>): T {
  const fields = Object.entries(given).map(([name, value]) => [name, plain(value)]);
  return { ...codec.decode(none), ...Object.fromEntries(fields) };
}

/**
 * A range of `count` consecutive publishes that the dispatcher refused. `first` is the number that the publisher gave
 * to the first of them.
 * @internal
 */
export interface PublishRefusal {
  first: number;
  count: number;
  code: string;
  message: string;
  retryable: boolean;
}
/** @internal */
export interface Published {
  /**
   * The publishes that were stored, as three numbers per range: the publisher's number for the first message, the
   * message count, and the first message's sequence number in the queue.
   */
  stored: number[];
  refused: PublishRefusal[];
  /** Whether the publishes in `stored` repeat the IDs of earlier messages, whose sequence numbers they have. */
  duplicate?: boolean;
}
const NO_REFUSAL: PublishRefusal = { first: 0, count: 0, code: '', message: '', retryable: false };
/** @internal */
export const published: Codec<Published> = {
  encode: (value) => generated.published.encode(value),
  decode(bytes) {
    const fields = generated.published.decode(bytes);
    return { ...fields, refused: fields.refused.map(refusal) };
  },
  // The fast path reads only payloads without refusals.
  read: (batch, start, end) => generated.readPublished(batch, start, end) as Published | undefined,
};

function refusal(fields: Partial<PublishRefusal>): PublishRefusal {
  const { first, count, ...rest } = { ...NO_REFUSAL, ...fields };
  return { ...rest, first: plain(first) as number, count: plain(count) as number };
}

/** @internal */
export interface Settle
  extends Omit<generated.Settle, SettleExtension>,
    Partial<Pick<generated.Settle, SettleExtension>> {}
type SettleExtension = 'immediate' | 'handBack' | 'stop' | 'draining' | 'reportsIdle' | 'idle';
/** @internal */
export const settle: Codec<Settle> = /* @__PURE__ */ tolerant(generated.settle);
/** @internal */
export const settled = /* @__PURE__ */ tolerant(generated.settled);
/** @internal */
export type Settled = generated.Settled;
/** @internal */
export const recall: Codec<Recall> = /* @__PURE__ */ tolerant(generated.recall);
/** @internal */
export type Recall = Omit<generated.Recall, 'handBack'> & { handBack?: boolean };
/** @internal */
export const flow = generated.flow;
/** @internal */
export type Flow = generated.Flow;
/** @internal */
export const again = generated.again;
/** @internal */
export const share = generated.share;
/** @internal */
export type Share = generated.Share;
/** @internal */
export const push = generated.push;
/** @internal */
export type Push = generated.Push;
/** @internal */
export const pushed = generated.pushed;
/** @internal */
export type Pushed = generated.Pushed;
/** @internal */
export const renew = generated.renew;
/** @internal */
export const expiry = /* @__PURE__ */ tolerant(generated.expiry);
/** @internal */
export type Expiry = generated.Expiry;
