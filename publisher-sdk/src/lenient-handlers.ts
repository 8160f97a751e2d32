// Programs implement `Subscription` and `ProvidedTable` in test doubles, whose methods would have to handle undefined
// options if those interfaces accepted them. Handlers therefore receive these subtypes, to which a double is assignable.
import type { Lenient } from '@trunkline/proto';
import type { ProvidedTable, RowKey, RowOptions } from './provided-table.js';
import type { EndOptions, RespondOptions, Subscription } from './subscription.js';
import type { TypedSubscription } from './typed-provider.js';

/** A `Subscription` whose options may be undefined. */
export interface LenientSubscription extends Subscription {
  respond(body?: unknown, options?: Lenient<RespondOptions>): boolean;
  end(options?: Lenient<EndOptions>): boolean;
}

/** A `TypedSubscription` whose options may be undefined. */
export interface LenientTypedSubscription<Params, Body> extends TypedSubscription<Params, Body> {
  respond(body: undefined, options: Lenient<RespondOptions> & { readonly removed: true }): boolean;
  respond(body: string | Uint8Array, options: Lenient<RespondOptions> & { readonly json: true }): boolean;
  respond(body: Body, options?: Lenient<RespondOptions>): boolean;
  end(options?: Lenient<EndOptions>): boolean;
}

/** A `ProvidedTable` whose options may be undefined. */
export interface LenientTable<Params = unknown, Row = unknown> extends ProvidedTable<Params, Row> {
  replace<Each extends Row>(
    rows: Iterable<Each> | PromiseLike<Iterable<Each>>,
    keyOf: (row: Each) => RowKey | (Lenient<RowOptions> & { readonly key: RowKey }),
  ): Promise<void>;
  replace(entries: Iterable<readonly [RowKey, Row]> | PromiseLike<Iterable<readonly [RowKey, Row]>>): Promise<void>;
  set(key: RowKey, row: Row, options?: Lenient<RowOptions>): void;
}
