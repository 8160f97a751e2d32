import type { Lenient } from '@trunkline/proto';
import type { ProvidedTable, RespondOptions, RowKey, RowOptions, Subscription } from '@trunkline/publisher/core';

/** What every handler receives. */
export type Request<Params, PerUser extends boolean> = {
  /** The output of the params schema. */
  readonly params: Params;
  /** Aborts when the request ends. */
  readonly signal: AbortSignal;
} & (PerUser extends true
  ? {
      /** The user whom the dispatcher has authenticated. */
      readonly user: string;
    }
  : unknown);

/** The provider's side of a call. */
export type ContractCall<Params, PerUser extends boolean> = Request<Params, PerUser> & Pick<Subscription, 'trace'>;

/** The provider's side of a command. */
export type ContractCommand<Params, PerUser extends boolean> = ContractCall<Params, PerUser> & {
  /** The command's key, which is the same when its caller repeats it. Different users can choose equal keys. */
  readonly execution: string;
};

/** The provider's side of a value or of events. Its methods are bound. */
export type ContractStream<Params, Body, PerUser extends boolean> = Request<Params, PerUser> &
  Pick<Subscription, 'drained' | 'end' | 'stale' | 'live' | 'gap'> & {
    /**
     * Parses a body and sends the output. An invalid body counts as an exception of the handler.
     * @returns False if the response was not sent, as for a plain subscription.
     */
    respond(body: Body, options?: Lenient<Pick<RespondOptions, 'key' | 'tag' | 'attrs' | 'final'>>): boolean;
  };

export type Awaitable<Value> = Value | PromiseLike<Value>;
export type Nothing = ReturnType<() => void>;
export type Metadata = Lenient<Pick<RowOptions, 'tag' | 'attrs'>>;

/** A stream's handler returns its bodies, a cleanup function, the result of a method such as `respond`, or nothing. */
export type StreamResult<Body> =
  | AsyncIterable<Body>
  | Generator<Body, Body | Nothing>
  | (() => unknown)
  | (boolean extends Body ? never : boolean)
  | Nothing;

/** The provider's side of a table. Its methods are bound, and an invalid row counts as an exception of the handler. */
export type ContractTable<Params, Row, PerUser extends boolean> = Request<Params, PerUser> &
  Pick<ProvidedTable, 'delete' | 'stale'> & {
    /** States all rows and makes the table live. `keyOf` receives each row before it is parsed. */
    replace<Each extends Row>(
      rows: Awaitable<Iterable<Each>>,
      keyOf: (row: Each) => RowKey | (Metadata & { readonly key: RowKey }),
    ): Promise<void>;
    /** States all rows as pairs of key and row, such as a Map. */
    replace(entries: Awaitable<Iterable<readonly [RowKey, Row]>>): Promise<void>;
    /** Adds or updates a row. */
    set(key: RowKey, row: Row, options?: Metadata): void;
  };
