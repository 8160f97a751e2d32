import type { Lenient } from '@trunkline/proto';
import type { RespondOptions } from './subscription.js';

/** A body with its metadata, which a handler can yield or return. Create it with `response`. */
export interface StreamResponse<Body = unknown> {
  readonly [Symbol.toStringTag]: 'TrunklineResponse';
  /** The body of the response. */
  readonly body: Body;
  /** The options that `subscription.respond` would take. */
  readonly options: RespondOptions;
}

/** Returns a tombstone, which deletes the key that `options` names. */
export function response(
  body: undefined,
  options: Lenient<RespondOptions> & { readonly removed: true },
): StreamResponse<never>;
/** Marks a string or byte body as JSON that is already encoded. */
export function response(
  body: string | Uint8Array,
  options: Lenient<RespondOptions> & { readonly json: true },
): StreamResponse<never>;
/** Attaches a key, a tag or other options of `subscription.respond` to a body that a handler yields or returns. */
export function response<Body>(body: Body, options: Lenient<RespondOptions>): StreamResponse<Body>;
export function response(body: unknown, options: Lenient<RespondOptions> = {}): StreamResponse {
  return { [Symbol.toStringTag]: 'TrunklineResponse', body, options } as StreamResponse;
}

/** Compares the tag instead of a class, because a process can hold several copies of the SDK. */
export function isResponse(value: unknown): value is StreamResponse {
  return (value as StreamResponse | null | undefined)?.[Symbol.toStringTag] === 'TrunklineResponse';
}
