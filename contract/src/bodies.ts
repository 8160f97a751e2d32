// Prepares what a provider sends.
import { TrunklineError } from '@trunkline/proto';
import type { Service } from './service.js';
import { isPromise, parse, ValidationError } from './validation.js';

/** The SDK would send a string as text, which a reader would then parse as JSON. */
export const asJson = (value: unknown): unknown => (typeof value === 'string' ? { toJSON: () => value } : value);

/**
 * Returns the output of the body schema.
 * @throws ValidationError
 */
export function parseBody(service: Service, given: unknown): unknown {
  const output = parse(service, 'body', given);
  if (!isPromise(output)) return output;
  output.then(undefined, () => {});
  // A library also returns a promise if a refinement or transformation throws.
  throw new TrunklineError(
    'BODY_INVALID',
    `the body schema of ${service.name} must be synchronous, and must not throw`,
  );
}

/**
 * Callers receive the message of a TrunklineError, and a schema's messages can quote the data that it has refused. An
 * ordinary error is only logged.
 */
export function hidden(error: unknown): unknown {
  return error instanceof ValidationError ? new Error(error.message, { cause: error }) : error;
}

export function throwHidden(error: unknown): never {
  throw hidden(error);
}
