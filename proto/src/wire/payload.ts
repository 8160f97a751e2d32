import { type Codec, codec, none, plain, tolerant } from './codec.js';
import { trunkline } from './schema.js';

export { type Codec, hasCutText, type Readable, readPayload } from './codec.js';
export {
  type Accepted,
  accepted,
  cancel,
  type KeyedAccepted,
  type KeyedRequest,
  keyedAccepted,
  keyedRequest,
  type Request,
  request,
  requestId,
  type Start,
  StartFrom,
  type Terms,
  upstream,
  upstreamKey,
  type Written,
  writeAccepted,
  writeRequest,
  writeUpstream,
} from './request-payload.js';
export { type Gap, gap, status } from './status-payload.js';

/** @internal */
export const hello = codec(trunkline.Hello as never, {
  nonce: none,
  instance: none,
  name: '',
  heartbeatMs: 0,
  maxMessage: 0,
  credit: 0,
  token: '',
  features: [] as string[],
  previous: none,
  key: none,
  proof: none,
});
/** @internal */
export type Hello = ReturnType<typeof hello.decode>;

/** @internal */
export const welcome = tolerant(
  codec(trunkline.Welcome as never, {
    nonce: none,
    instance: none,
    name: '',
    heartbeatMs: 0,
    maxMessage: 0,
    credit: 0,
    features: [] as string[],
  }),
);
/** @internal */
export type Welcome = ReturnType<typeof welcome.decode>;

/** @internal */
export const heartbeat = codec(trunkline.Heartbeat as never, { batches: 0, nextBytes: 0 });
/** @internal */
export const bye = tolerant(codec(trunkline.Bye as never, { code: '', message: '', retryable: false }));
/** @internal */
export const credit = codec(trunkline.Credit as never, { limit: 0 });

/** @internal */
export const refused = tolerant(
  codec(trunkline.Refused as never, { request: 0, code: '', message: '', retryable: false, position: 0 }),
);
/** @internal */
export type Refused = ReturnType<typeof refused.decode>;
/** @internal */
export const end = tolerant(
  codec(trunkline.End as never, { code: '', message: '', exit: undefined as number | undefined, retryable: false }),
);
/** @internal */
export const notice = codec(trunkline.Notice as never, { ranges: [] as number[], code: '', message: '' });
/** @internal */
export type Notice = ReturnType<typeof notice.decode>;
/** @internal */
export const offer = codec(trunkline.Offer as never, { codes: [] as number[], ranges: [] as number[] });

/**
 * A range of service codes that is relayed through other dispatchers. `path` lists their IDs, nearest first.
 * @internal
 */
export interface Route {
  from: number;
  to: number;
  path: Uint8Array;
}
const routesFields = codec(trunkline.Routes as never, { dispatcher: none, routes: [] as Partial<Route>[] });
/** @internal */
export interface Routes {
  /** ID of the sending dispatcher. Empty in a request for the routes. */
  dispatcher: Uint8Array;
  routes: Route[];
}
/** @internal */
export const routes: Codec<Routes> = {
  encode: (value) => routesFields.encode(value),
  decode(bytes) {
    const { dispatcher, routes } = routesFields.decode(bytes);
    return { dispatcher, routes: routes.map(({ from = 0, to = 0, path = none }) => ({ from, to, path })) };
  },
};

const noFigures = {
  name: '',
  kind: '',
  streams: 0,
  stale: 0,
  requests: 0,
  notModified: 0,
  errors: 0,
  messages: 0,
  unmatched: 0,
  budgetLeft: 0,
  budgetUsed: 0,
  intervalMs: 0,
  connections: 0,
  lastError: '',
};
/** @internal */
export type SourceFigures = typeof noFigures;
/**
 * Maximum number of sources in a provider's report. Further sources are ignored.
 * @internal
 */
export const MAX_REPORTED_SOURCES = 512;
const reportFields = codec(trunkline.SourceReport as never, { sources: [] as Partial<SourceFigures>[] });
/** @internal */
export const sourceReport: Codec<{ sources: SourceFigures[] }> = {
  encode: (value) => reportFields.encode(value),
  decode(bytes) {
    const figuresOf = (given: Partial<SourceFigures>): SourceFigures => ({
      ...noFigures,
      ...Object.fromEntries(Object.entries(given).map(([name, value]) => [name, plain(value)])),
    });
    return { sources: reportFields.decode(bytes).sources.slice(0, MAX_REPORTED_SOURCES).map(figuresOf) };
  },
};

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
const publishedFields = codec(trunkline.Published as never, {
  stored: [] as number[],
  refused: [] as Partial<PublishRefusal>[],
});
/** @internal */
export interface Published {
  /**
   * The publishes that were stored, as three numbers per range: the publisher's number for the first message, the
   * message count, and the first message's sequence number in the queue.
   */
  stored: number[];
  refused: PublishRefusal[];
}
const NO_REFUSAL: PublishRefusal = { first: 0, count: 0, code: '', message: '', retryable: false };
/** @internal */
export const published: Codec<Published> = {
  encode: (value) => publishedFields.encode(value),
  decode(bytes) {
    const { stored, refused } = publishedFields.decode(bytes);
    return { stored, refused: refused.map(refusal) };
  },
};

function refusal(fields: Partial<PublishRefusal>): PublishRefusal {
  const { first, count, ...rest } = { ...NO_REFUSAL, ...fields };
  return { ...rest, first: plain(first) as number, count: plain(count) as number };
}

/** @internal */
export interface Settle {
  call: number;
  ranges: number[];
  delayMs: number;
  reason: string;
  begun: number;
  received: number;
  immediate?: boolean;
}
/** @internal */
export const settle = tolerant(
  codec<Settle>(trunkline.Settle as never, {
    call: 0,
    ranges: [],
    delayMs: 0,
    reason: '',
    begun: 0,
    received: 0,
    immediate: false,
  }),
);
/** @internal */
export const settled = tolerant(
  codec(trunkline.Settled as never, { call: 0, failed: [] as number[], code: '', message: '' }),
);
/** @internal */
export type Settled = ReturnType<typeof settled.decode>;
/** @internal */
export const recall = tolerant(codec(trunkline.Recall as never, { ranges: [] as number[] }));
/** @internal */
export type Recall = ReturnType<typeof recall.decode>;
/** @internal */
export const flow = codec(trunkline.Flow as never, { request: 0, room: 0, held: 0, open: false });
/** @internal */
export type Flow = ReturnType<typeof flow.decode>;
/** @internal */
export const again = codec(trunkline.Again as never, { request: 0 });
/** @internal */
export const share = codec(trunkline.Share as never, { request: 0, lane: '', members: 0, before: 0, all: 0 });
/** @internal */
export type Share = ReturnType<typeof share.decode>;
/** @internal */
export const renew = codec(trunkline.Renew as never, { token: '' });
/** @internal */
export const expiry = tolerant(codec(trunkline.Expiry as never, { remainingMs: 0, code: '', message: '' }));
/** @internal */
export type Expiry = ReturnType<typeof expiry.decode>;
