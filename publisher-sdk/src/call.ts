import { isThenable, keepUnproxied, TrunklineError } from '@trunkline/proto/internal';
import { declarationOf } from './declared.js';
import type { ProviderSubscription } from './provider-subscription.js';
import { isResponse, response, type StreamResponse } from './response.js';
import { valuesOf } from './returned-values.js';
import type { Handler, Subscription } from './subscription.js';

/**
 * Answers one call with the value that it returns or resolves with. Undefined is an empty body, and `response` adds
 * metadata. A function, generator or stream fails the call with BODY_INVALID.
 *
 * Callers receive the code and message of a TrunklineError that the handler creates, and otherwise HANDLER_FAILED.
 */
export type CallHandler = (call: ProvidedCall) => unknown;

/** The provider's side of a call, which any number of callers may share. */
export interface ProvidedCall<Params = unknown>
  extends Pick<Subscription, 'code' | 'paramsBytes' | 'trace' | 'execution'> {
  /**
   * The params parsed as JSON. Undefined if the request has no params.
   * @throws TrunklineError PARAMS_INVALID if the params are not JSON.
   */
  readonly params: Params;
  /** Aborts when the call is answered or cancelled, or the connection is lost. The reason is a TrunklineError. */
  readonly signal: AbortSignal;
}

/** Hides the methods of a subscription, which could accept the request or respond before the handler returns. */
class Call implements ProvidedCall {
  static {
    keepUnproxied(Call, 'Call');
  }

  readonly #subscription: Subscription;

  constructor(subscription: Subscription) {
    this.#subscription = subscription;
  }

  get code(): number {
    return this.#subscription.code;
  }

  get params(): unknown {
    return this.#subscription.params;
  }

  get paramsBytes(): Uint8Array {
    return this.#subscription.paramsBytes;
  }

  get trace(): Subscription['trace'] {
    return this.#subscription.trace;
  }

  get execution(): string | undefined {
    return this.#subscription.execution;
  }

  get dispatcherDeclaration(): string | undefined {
    return declarationOf(this.#subscription);
  }

  get signal(): AbortSignal {
    return this.#subscription.signal;
  }

  reportParsed(parsed: unknown): void {
    (this.#subscription as Partial<ProviderSubscription>).reportParsed?.(parsed);
  }
}

/** Adapts the handler of a call to a subscription. Only the answer accepts it, so the dispatcher keeps pacing calls. */
export function callHandler(handler: CallHandler): Handler {
  if (typeof handler !== 'function') throw new TrunklineError('OPTION_INVALID', 'a handler must be a function');
  return (subscription) => {
    const { code } = subscription;
    const result = handler(new Call(subscription));
    return isThenable(result) ? Promise.resolve(result).then((value) => answer(value, code)) : answer(result, code);
  };
}

function answer(value: unknown, service: number): StreamResponse {
  if (isResponse(value)) return value;
  const values = valuesOf(value);
  if (values === undefined && typeof value !== 'function') return response(value, {});
  // Nothing will read the stream, which may hold a file or a socket.
  values?.close().catch(() => {});
  const kind = values === undefined ? 'a function' : 'a generator or stream';
  throw new TrunklineError(
    'BODY_INVALID',
    `the provideCall handler of service ${service} returned ${kind}: return one value, or use provide for a stream`,
  );
}
