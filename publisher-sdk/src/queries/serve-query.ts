// Turns a subscription or table into a query. Contracts call these functions once they have parsed the params.
import {
  integer,
  KnownOptions,
  type Lenient,
  type Log,
  MAX_DELAY,
  paramsKey,
  shown,
  TrunklineError,
} from '@trunkline/proto/internal';
import type { ProvidedTable } from '../provided-table.js';
import type { ProviderSubscription } from '../provider-subscription.js';
import type { Handler, Subscription } from '../subscription.js';
import { type TableCall, tableHandler } from '../table-call.js';
import { Query, type QueryWork } from './query.js';
import type { KeyOfRow, ProvidedQuery, QueryHandler, QueryOptions } from './query-types.js';

const DEFAULT_RERUN = 30_000;
const MIN_RERUN = 100;

const known = new KnownOptions<QueryOptions>('provideQuery', { rerunMs: true });

export interface QuerySetup {
  readonly interval: number;
  /** The params as the query sees them, if a schema may have changed them. */
  readonly parsed?: unknown;
  read(): unknown;
}

/** Separates the optional arguments of `provideQuery`. @throws TrunklineError OPTION_INVALID */
export function queryArguments<KeyOf>(
  rest: readonly unknown[],
  log: Log,
): [keyOf: KeyOf | undefined, interval: number] {
  const keyOf = typeof rest[0] === 'function' ? (rest[0] as KeyOf) : undefined;
  const options = (rest[keyOf === undefined ? 0 : 1] ?? {}) as Lenient<QueryOptions>;
  if (typeof options !== 'object') {
    const text = `provideQuery takes a function that returns a row's key, and then options, not ${shown(options)}`;
    throw new TrunklineError('OPTION_INVALID', text);
  }
  known.check(options, log);
  const { rerunMs = DEFAULT_RERUN } = options;
  if (rerunMs !== Number.POSITIVE_INFINITY) integer('rerunMs, unless it is Infinity,', rerunMs, MIN_RERUN, MAX_DELAY);
  return [keyOf, rerunMs];
}

/** Hides the methods of a subscription or table, with which a query would bypass the comparison of its results. */
const providedQuery = (request: Subscription | ProvidedTable): ProvidedQuery => ({
  code: request.code,
  get params() {
    return request.params;
  },
  signal: request.signal,
});

function serve(subscription: ProviderSubscription, { interval, parsed, read }: QuerySetup, send: QueryWork['send']) {
  const query = new Query(subscription, { read, send }, interval);
  subscription.query = query;
  subscription.reportParsed(parsed, true);
  return query.run();
}

/**
 * Resolves after the first run.
 * @param replace Passes the rows to the table.
 */
export function serveTableQuery(
  table: ProvidedTable,
  setup: QuerySetup,
  replace: (rows: never) => Promise<void>,
): Promise<void> {
  const call = table as TableCall;
  return serve(call.subscription, setup, async (rows) => {
    if (typeof Object(rows)[Symbol.iterator] !== 'function' || typeof rows === 'string')
      throw new TypeError(`the query of service ${table.code} must return an array or another iterable of rows`);
    // The table has reported its own failure, and has ended the subscription.
    await replace(rows as never).catch(() => {});
    await call.sent();
  });
}

/** Resolves after the first run. */
export function serveValueQuery(given: Subscription, setup: QuerySetup): Promise<void> {
  const subscription = given as ProviderSubscription;
  const { peer, code } = subscription;
  if (subscription.isTable) {
    const text = `service ${code} is a table, so provideQuery needs a function that returns the key of a row`;
    throw new TrunklineError('OPTION_INVALID', text);
  }
  let sent: string | undefined;
  return serve(subscription, setup, async (value) => {
    const encoded = paramsKey(peer.encodeResponse(subscription, 0, value, {}));
    // This restarts the service's `staleAfter` timeout.
    if (encoded === sent) subscription.live();
    else while (!subscription.send(value, {}, false)) await subscription.credit();
    sent = encoded;
  });
}

/** Returns the handler for the arguments of a plain `provideQuery`. @throws TrunklineError OPTION_INVALID */
export function queryRegistration(query: QueryHandler, rest: readonly unknown[], log: Log) {
  if (typeof query !== 'function') throw new TrunklineError('OPTION_INVALID', 'a query must be a function');
  const [keyOf, interval] = queryArguments<KeyOfRow<unknown>>(rest, log);
  const setupOf = (request: Subscription | ProvidedTable) => ({ interval, read: () => query(providedQuery(request)) });
  const handler: Handler =
    keyOf === undefined
      ? (subscription) => serveValueQuery(subscription, setupOf(subscription))
      : tableHandler((table) =>
          serveTableQuery(table, setupOf(table), (rows) => (table as TableCall).replace(rows, keyOf)),
        );
  return { handler, isTable: keyOf !== undefined };
}

/** Tells the dispatcher the parsed params of a call if it caches the answer, so that an invalidation finds it. */
export function reportParsed(call: object, parsed: unknown): void {
  (call as { reportParsed?(parsed: unknown): void }).reportParsed?.(parsed);
}
