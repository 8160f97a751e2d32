/** A registered symbol, because a process can hold several copies of this package. */
const BRAND = Symbol.for('trunkline.PermanentError');

/**
 * Throw this error from a queue handler if no retry can succeed. The message then becomes a dead letter at once, with the
 * error's message as its reason. In a `for await` loop, call
 * `message.nack({ permanent: true })` instead, because a consumer does not see the exception that leaves a loop.
 */
export class PermanentError extends Error {
  override name = 'PermanentError';

  constructor(message?: string, options?: { readonly cause?: unknown }) {
    super(message, options);
  }

  static {
    const isInstance = Function.prototype[Symbol.hasInstance];
    Object.defineProperty(PermanentError.prototype, BRAND, { value: true });
    Object.defineProperty(PermanentError, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        if (this !== PermanentError) return isInstance.call(this, value);
        try {
          return (value as Partial<Record<symbol, unknown>> | null | undefined)?.[BRAND] === true;
        } catch {
          // Application code can throw anything, including a revoked proxy.
          return false;
        }
      },
    });
  }
}
