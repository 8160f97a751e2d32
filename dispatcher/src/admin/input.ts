import { shown, TrunklineError } from '@trunkline/proto/internal';

/** The input fields of an admin request. Values are validated without type coercion. */
export type Fields = Readonly<Record<string, unknown>>;

/**
 * JSON Schema of one input of a view or action, used for validation and for `/openapi.json`. An input without a type
 * accepts any JSON value.
 */
export interface InputSchema {
  readonly description: string;
  readonly type?: 'integer' | 'string' | 'boolean' | readonly ['integer', 'string'];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly maxLength?: number;
  readonly pattern?: string;
  readonly default?: unknown;
}

export type Inputs = Readonly<Record<string, InputSchema & { readonly required?: boolean }>>;

export const instanceInput = {
  instance: {
    description:
      'The "instance" from the row of the object. The request then never reaches a successor with the same ID, code or name.',
    type: 'integer',
    minimum: 0,
  },
} as const satisfies Inputs;

/** @throws TrunklineError PARAMS_INVALID */
export function invalid(message: string): never {
  throw new TrunklineError('PARAMS_INVALID', message);
}

/**
 * Validates the inputs and applies defaults. An omitted input without a default is undefined.
 * @throws TrunklineError PARAMS_INVALID
 */
export function readInputs(inputs: Inputs, given: Fields): Fields {
  const read: Record<string, unknown> = {};
  for (const [name, schema] of Object.entries(inputs)) {
    const value = Object.hasOwn(given, name) ? given[name] : undefined;
    if (value === undefined && schema.required !== true) read[name] = schema.default;
    else if (fits(schema, value)) read[name] = value;
    else
      invalid(
        `${name} must be ${describeSchema(schema)}, ${value === undefined ? 'but is missing' : `not ${shown(value)}`}`,
      );
  }
  return read;
}

function fits(schema: InputSchema, value: unknown): boolean {
  const { type, minimum = Number.MIN_SAFE_INTEGER, maximum = Number.MAX_SAFE_INTEGER, maxLength, pattern } = schema;
  if (type === undefined) return value !== undefined;
  const allowed: readonly string[] = typeof type === 'string' ? [type] : type;
  if (typeof value === 'boolean') return allowed.includes('boolean');
  if (typeof value === 'string') {
    if (!allowed.includes('string') || (maxLength !== undefined && value.length > maxLength)) return false;
    return pattern === undefined || new RegExp(pattern).test(value);
  }
  const number = allowed.includes('integer') && Number.isSafeInteger(value) ? (value as number) : Number.NaN;
  return number >= minimum && number <= maximum;
}

/** Describes the valid values of an input, to complete the error message "… must be …". */
function describeSchema({ type, minimum = 0, maximum, maxLength, pattern }: InputSchema): string {
  if (type === undefined) return 'given';
  if (type === 'boolean') return 'true or false';
  if (pattern !== undefined && type === 'string') return `a string that matches ${pattern}`;
  if (type === 'string') return maxLength === undefined ? 'a string' : `a string of at most ${maxLength} characters`;
  if (type !== 'integer') return `an integer of at least ${minimum}, or the "next" cursor of the previous page`;
  return maximum === undefined ? `an integer of at least ${minimum}` : `an integer from ${minimum} to ${maximum}`;
}
