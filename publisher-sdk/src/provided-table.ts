import type { RespondOptions } from './subscription.js';

/** The key of a row. It must not be empty, and subscribers receive it as a string. */
export type RowKey = string | number | bigint;

/** The metadata of a row. */
export type RowOptions = Pick<RespondOptions, 'tag' | 'attrs' | 'contentType' | 'json'>;

/**
 * Serves the table of one distinct request. The table stays open after the handler has returned, and a returned
 * function is called once for cleanup.
 *
 * After an exception, the table is stale and the handler is called again with backoff. To refuse the request instead,
 * throw a TrunklineError with the code REFUSED, PARAMS_INVALID or FORBIDDEN that is not `retryable`.
 */
export type TableHandler<Params = unknown, Row = unknown> = (table: ProvidedTable<Params, Row>) => unknown;

type Rows<Row> = Iterable<Row> | PromiseLike<Iterable<Row>>;

/**
 * The provider's side of a table, for one call of its handler. The methods are bound, and have no effect once `signal`
 * has aborted. An invalid key or row counts as an exception of the handler.
 */
export interface ProvidedTable<Params = unknown, Row = unknown> {
  /** Service code of the request. */
  readonly code: number;
  /**
   * The params parsed as JSON. Undefined if the request has no params.
   * @throws TrunklineError PARAMS_INVALID if the params are not JSON.
   */
  readonly params: Params;
  /** Aborts when this call ends: the last subscriber has left, the connection is lost, or the handler has failed. */
  readonly signal: AbortSignal;

  /**
   * States all rows and makes the table live. Only the differences are sent.
   * @param rows Given a promise, the `set` and `delete` calls made in the meantime apply after its rows. The rows are
   * discarded if `stale` is called or a later `replace` takes effect first.
   * @param keyOf Returns the key of a row, alone or with the row's metadata.
   * @returns Resolves when the SDK has taken the rows. Rejects if `rows` does or a row is invalid, which counts as an
   * exception of the handler even if the rejection is caught or ignored.
   */
  replace<Each extends Row>(
    rows: Rows<Each>,
    keyOf: (row: Each) => RowKey | (RowOptions & { readonly key: RowKey }),
  ): Promise<void>;
  /** States all rows as pairs of key and row, such as a Map or the result of `Object.entries`. */
  replace(entries: Rows<readonly [RowKey, Row]>): Promise<void>;
  /** Adds or updates a row. Only `replace` makes a table live, so nothing is sent before it or after `stale`. */
  set(key: RowKey, row: Row, options?: RowOptions): void;
  /** Deletes a row, if the table has it. In a table that merges several providers, it may be from an earlier call. */
  delete(key: RowKey): void;
  /**
   * Reports that the rows may be outdated. Subscribers keep them, and are stale until the next `replace`.
   * @param reason Text that subscribers receive, truncated to 256 characters.
   */
  stale(reason: string): void;
}
