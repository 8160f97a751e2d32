import { TrunklineError } from '@trunkline/proto/errors';
import type { Schema } from './schema.js';

/** What a service does, which decides its options and the methods that serve and read it. */
export type Kind = 'value' | 'events' | 'table' | 'call' | 'command' | 'push' | 'queue';

/** A whole number with a unit, such as `"500ms"` or `"20s"`. */
export type Duration = `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

/** The options of a definition that the dispatcher applies. */
export interface Settings {
  readonly public?: true;
  readonly deadline?: string;
  readonly maxWait?: string;
  readonly idempotent?: boolean;
  readonly cache?: string;
  readonly keep?: { readonly ring: number };
  readonly linger?: string;
  readonly deadLetter?: number | 'drop';
  readonly maxDeliveries?: number;
  readonly order?: 'key';
  readonly rate?: string;
}

/**
 * The definition of a service. It holds plain types instead of the schemas' types, which keeps the compiler's messages
 * short.
 * @typeParam Params The params that a caller writes.
 * @typeParam Body The body that a reader receives.
 * @typeParam Parsed The params that a handler receives.
 * @typeParam Given The body that a sender writes.
 */
export interface Service<
  K extends Kind = Kind,
  Params = unknown,
  Body = unknown,
  Parsed = unknown,
  Given = unknown,
  PerUser extends boolean = boolean,
> {
  readonly kind: K;
  readonly code: number;
  /** The service's key in its contract. */
  readonly name: string;
  readonly perUser: PerUser;
  /** The schema of the params, if the service takes any. */
  readonly params: Schema | undefined;
  /** The schema of the responses or jobs, if they have a body. */
  readonly body: Schema | undefined;
  /** @internal The definition in the option `authorize`. */
  readonly authorizer?: Service | undefined;
  /** @internal */
  readonly settings: Settings;
  /** @internal Exists only for the compiler. */
  readonly '~types'?: { readonly params: Params; readonly body: Body; readonly parsed: Parsed; readonly given: Given };
}

/** Definitions by name, as `defineContract` returns them. */
export type Contract = { readonly [name: string]: Service };

/** The params that a caller of the service writes. */
export type ParamsOf<S extends Service> = NonNullable<S['~types']>['params'];
/** The body that a reader of the service receives. */
export type BodyOf<S extends Service> = NonNullable<S['~types']>['body'];
export type ParsedOf<S extends Service> = NonNullable<S['~types']>['parsed'];
export type GivenOf<S extends Service> = NonNullable<S['~types']>['given'];

/** Whether a caller may omit the params, which is the same as passing `{}`. */
export type MayOmit<Params> = undefined extends Params ? true : Record<never, never> extends Params ? true : false;

/** The arguments after the definition, for a method that takes the params directly. */
export type ParamsAnd<S extends Service, Options> =
  MayOmit<ParamsOf<S>> extends true
    ? [params?: ParamsOf<S>, options?: Options]
    : [params: ParamsOf<S>, options?: Options];

/** The option `params`, which is required if the service has a required param. */
export type ParamsOption<S extends Service> =
  MayOmit<ParamsOf<S>> extends true ? { readonly params?: ParamsOf<S> } : { readonly params: ParamsOf<S> };

/** The arguments after the definition. The options may be omitted unless one of them is required. */
export type OptionsAnd<Options, Rest extends unknown[] = []> =
  Record<never, never> extends Options ? [options?: Options, ...Rest] : [options: Options, ...Rest];

/** Returns the code of a definition. It repeats the compiler's check for JavaScript programs. */
export function codeOf(service: Service, method: string, kinds: readonly Kind[]): number {
  const kind = (service as Service | undefined)?.kind;
  if (kind !== undefined && kinds.includes(kind)) return service.code;
  const given = kind === undefined ? String(service) : `${service.name}, which is defined with ${kind}()`;
  const wanted = kinds.map((each) => `${each}()`).join(' or ');
  throw new TrunklineError('OPTION_INVALID', `${method} takes a service defined with ${wanted}, not ${given}`);
}
