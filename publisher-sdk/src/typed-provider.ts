import type { BodyOf, CodeOf, Lenient, ParamsOf, ServiceTypes } from '@trunkline/proto/internal';
import type { CallHandler, ProvidedCall } from './call.js';
import type { LenientSubscription, LenientTable, LenientTypedSubscription } from './lenient-handlers.js';
import type { Provided, Provider } from './provider.js';
import type { PublishMessage } from './publish-many.js';
import type { PublishOptions } from './publish-options.js';
import type { KeyOfRow, QueryHandler, QueryOptions } from './queries/query-types.js';
import type { Codes } from './registrations.js';
import type { StreamResponse } from './response.js';
import type { RespondOptions, Subscription } from './subscription.js';

/** A body that is JSON text already, which the option `json` marks. */
export type Encoded = string | Uint8Array;

/** The provider's side of a stream, with the service's params and body types. */
export interface TypedSubscription<Params, Body> extends Subscription {
  readonly params: Params;
  respond(body: undefined, options: RespondOptions & { readonly removed: true }): boolean;
  respond(body: Encoded, options: RespondOptions & { readonly json: true }): boolean;
  respond(body: Body, options?: RespondOptions): boolean;
}

type Sent<Body> = Body | StreamResponse<Body>;
type Nothing = ReturnType<() => void>;

/** A handler returns the final response, a generator, a cleanup function, the result of `respond` or `end`, or nothing. */
type Result<Body> =
  | Sent<Body>
  | AsyncIterable<Sent<Body>>
  | Generator<Sent<Body>, Sent<Body> | Nothing>
  | (() => unknown)
  | boolean
  | Nothing;

/** A handler with the service's params and body types. */
export type TypedHandler<Params, Body> = (
  subscription: TypedSubscription<Params, Body>,
) => Result<Body> | PromiseLike<Result<Body>>;

type LenientHandler<Params, Body> = (
  subscription: LenientTypedSubscription<Params, Body>,
) => ReturnType<TypedHandler<Params, Body>>;

/** Callers receive what the handler returns, so it may return nothing only if `Body` includes undefined. */
type Answer<Body> = Sent<Body> | (undefined extends Body ? Nothing : never);

/** A handler of `provideCall` with the service's params and body types. */
export type TypedCallHandler<Params, Body> = (call: ProvidedCall<Params>) => Answer<Body> | PromiseLike<Answer<Body>>;

/**
 * `Type`, which the compiler resolves only once it has inferred `Code`. It would otherwise widen the literals in a
 * handler's result. `NoInfer` has the same effect, but needs TypeScript 5.4.
 */
type Resolved<Code extends number, Type> = Record<Code, Type>[Code];

type TypedPublishMessage<Body> = Lenient<Omit<PublishMessage, 'body'>> &
  ({ readonly body: Body } | { readonly body: Encoded; readonly json: true });

/**
 * The provider that `connect<Services>()` and `bind<Services>()` return. It accepts only the codes and bodies in
 * `Services`, and its handlers receive the declared params types. The types are not checked at run time.
 */
export interface TypedProvider<Services extends ServiceTypes<Services>> extends Provider {
  /** A range may contain services of different types, so its handler is untyped. */
  provide(codes: Exclude<Codes, number>, handler: (subscription: LenientSubscription) => unknown): Provided;
  provide<Code extends CodeOf<Services>>(
    code: Code,
    handler: Resolved<Code, LenientHandler<ParamsOf<Services[Code]>, BodyOf<Services[Code]>>>,
  ): Provided;
  provideCall(codes: Exclude<Codes, number>, handler: CallHandler): Provided;
  provideCall<Code extends CodeOf<Services>>(
    code: Code,
    handler: Resolved<Code, TypedCallHandler<ParamsOf<Services[Code]>, BodyOf<Services[Code]>>>,
  ): Provided;
  provideTable(codes: Exclude<Codes, number>, handler: (table: LenientTable) => unknown): Provided;
  provideTable<Code extends CodeOf<Services>>(
    code: Code,
    handler: (table: LenientTable<ParamsOf<Services[Code]>, BodyOf<Services[Code]>>) => unknown,
  ): Provided;
  provideQuery<Code extends CodeOf<Services>, Row extends BodyOf<Services[Code]>>(
    code: Code,
    query: QueryHandler<ParamsOf<Services[Code]>, Iterable<Row>>,
    keyOf: KeyOfRow<Row>,
    options?: Lenient<QueryOptions>,
  ): Provided;
  provideQuery<Code extends CodeOf<Services>>(
    code: Code,
    query: Resolved<Code, QueryHandler<ParamsOf<Services[Code]>, BodyOf<Services[Code]>>>,
    options?: Lenient<QueryOptions>,
  ): Provided;
  provideQuery<Row>(
    codes: Exclude<Codes, number>,
    query: QueryHandler<unknown, Iterable<Row>>,
    keyOf: KeyOfRow<Row>,
    options?: Lenient<QueryOptions>,
  ): Provided;
  provideQuery(codes: Exclude<Codes, number>, query: QueryHandler, options?: Lenient<QueryOptions>): Provided;
  invalidate<Code extends CodeOf<Services>>(code: Code, params?: Partial<ParamsOf<Services[Code]>>): Promise<boolean>;
  publish(
    code: CodeOf<Services>,
    body: Encoded,
    options: Lenient<PublishOptions> & { readonly json: true },
  ): Promise<number>;
  publish<Code extends CodeOf<Services>>(
    code: Code,
    body: BodyOf<Services[Code]>,
    options?: Lenient<PublishOptions>,
  ): Promise<number>;
  publishMany<Code extends CodeOf<Services>>(
    code: Code,
    messages: readonly TypedPublishMessage<BodyOf<Services[Code]>>[],
    options?: Lenient<PublishOptions>,
  ): Promise<number[]>;
}
