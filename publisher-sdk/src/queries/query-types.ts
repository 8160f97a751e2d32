import type { Lenient } from '@trunkline/proto';
import type { RowKey, RowOptions } from '../provided-table.js';

/** What the function of a query receives. */
export interface ProvidedQuery<Params = unknown> {
  /** Service code of the request. */
  readonly code: number;
  /**
   * The params parsed as JSON. Undefined if the request has no params.
   * @throws TrunklineError PARAMS_INVALID if the params are not JSON.
   */
  readonly params: Params;
  /** Aborts when no result is needed any more: the last subscriber has left, the connection is lost, or a run has failed. */
  readonly signal: AbortSignal;
}

/**
 * Reads the current rows or value of one distinct request. After an exception or 20 seconds, the stream is stale and
 * the function is called again with backoff. To refuse the request instead, throw a TrunklineError with the code
 * REFUSED, PARAMS_INVALID or FORBIDDEN.
 */
export type QueryHandler<Params = unknown, Result = unknown> = (
  query: ProvidedQuery<Params>,
) => Result | PromiseLike<Result>;

/** Returns the key of a row, alone or with the row's metadata. */
export type KeyOfRow<Row> = (row: Row) => RowKey | (Lenient<RowOptions> & { readonly key: RowKey });

/** Options of `provideQuery`. */
export interface QueryOptions {
  /**
   * Longest time from one run to the next, in milliseconds, or `Infinity`. This safety rerun repairs a change that
   * nothing has announced. Default: 30000.
   */
  readonly rerunMs?: number;
}
