// Types that describe an application's services to both SDKs. They have no effect at run time.

/** The params and the message body of one service or queue. */
export interface ServiceType {
  readonly params?: unknown;
  readonly body?: unknown;
}

/** Constraint for a type that maps service codes to their params and bodies. */
export type ServiceTypes<Services> = { readonly [Code in keyof Services]: ServiceType };

/**
 * The result of `connect` or `bind`: `Typed` for a call with the type argument `Services`, and otherwise `Untyped`.
 * `Target` tells the two apart, because it is inferred only in a call without type arguments. Overloads would leave a
 * wrapper typed as `typeof connect` without parameter types, and a plain conditional type would reject its result.
 */
export type Opened<Services, Target, Typed, Untyped> =
  | ([Services] extends [never] ? never : [Target] extends [never] ? Typed : never)
  | { untyped: Untyped }[Target extends unknown ? 'untyped' : never];

export type CodeOf<Services> = keyof Services & number;

/** The params of a service. A service that declares none takes none. */
export type ParamsOf<Service extends ServiceType> = 'params' extends keyof Service ? Service['params'] : undefined;

export type BodyOf<Service extends ServiceType> = 'body' extends keyof Service ? Service['body'] : unknown;
