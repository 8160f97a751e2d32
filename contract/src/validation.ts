import { TrunklineError, type ValidationIssue } from '@trunkline/proto/errors';
import type { SchemaResult } from './schema.js';
import type { Service } from './service.js';

export type { ValidationIssue };

/** Params (PARAMS_INVALID) or a body (BODY_INVALID) do not match their schema. Nothing was sent. */
export class ValidationError extends TrunklineError {
  constructor(
    code: 'PARAMS_INVALID' | 'BODY_INVALID',
    message: string,
    /** All issues that the schema has reported. */
    override readonly issues: readonly ValidationIssue[],
  ) {
    super(code, message);
  }
}

type Part = 'params' | 'body';
export type Later<Value> = Value | Promise<Value>;

/** The most issues that an error's message lists. */
const MAX_LISTED = 10;

/** Continues at once if the value is no promise, which keeps the order of calls with synchronous schemas. */
export function then<Value, Next>(value: Later<Value>, next: (value: Value) => Next): Next | Promise<Awaited<Next>> {
  return isPromise(value) ? (value.then(next) as Promise<Awaited<Next>>) : next(value as Value);
}

/** Unlike `instanceof`, this also recognizes a promise from outside Jest's sandbox. */
export const isPromise = (value: unknown): value is Promise<never> =>
  typeof (value as Partial<Promise<unknown>> | null | undefined)?.then === 'function';

function outputOf({ name }: Service, part: Part, result: SchemaResult): unknown {
  if (!result.issues) return result.value;
  const issues = Array.from(result.issues, ({ path = [], message }) => ({
    path: Array.from(path, (step) => (typeof step === 'object' ? step.key : step)),
    message,
  }));
  const listed = issues
    .slice(0, MAX_LISTED)
    .map(({ path, message }) => `${[part, ...path].map(String).join('.')}: ${message}`);
  if (issues.length > MAX_LISTED) listed.push(`and ${issues.length - MAX_LISTED} more`);
  const code = part === 'params' ? 'PARAMS_INVALID' : 'BODY_INVALID';
  throw new ValidationError(code, `${name}: ${listed.join('; ')}`, issues);
}

/**
 * Returns the schema's output, or undefined if the service has no such schema.
 * @throws ValidationError
 */
export function parse(service: Service, part: Part, given: unknown): Later<unknown> {
  const result = service[part]?.['~standard'].validate(part === 'params' ? (given ?? {}) : given);
  return result && then(result, (settled) => outputOf(service, part, settled));
}

/** Checks what is about to be sent as written, and then sends it. A failed check rejects the result. */
export function checked<Result>(check: () => Later<unknown>, send: () => Promise<Result>): Promise<Result> {
  try {
    return then(check(), send);
  } catch (error) {
    return Promise.reject(error);
  }
}
