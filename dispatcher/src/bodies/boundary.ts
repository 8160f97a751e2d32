// The body of a contract as a boundary: no field that it does not declare passes (docs/contracts.md).
import { bodyIdOf, bodyStart, Flag, OFFSET, TrunklineError, writeU32 } from '@trunkline/proto/internal';
import { compileSchema } from '../params/compile.js';
import { type Expectation, pathText, Removal } from './removal.js';
import { type Shape, Shapes } from './shape.js';

/** The JSON Schema of a service's responses, or false for a call or command that answers without a body. */
export type BodySchema = object | false;

/** Like the decoder of readers, it accepts a byte order mark. */
const decoder = new TextDecoder('utf-8', { fatal: true });
const encoder = new TextEncoder();

export class Boundary {
  /** Identifies the schema (PROTOCOL.md §51). */
  readonly id: number;
  /** Undefined if the service has no body. */
  readonly shape: Shape | undefined = undefined;
  /** Whether the body holds no fields and may be a string, which can also be sent as plain text. */
  readonly allowsText: boolean;

  /** @param onRemoved Called once, with the path of the first field that is removed. */
  constructor(
    readonly schema: BodySchema,
    private onRemoved: ((path: string) => void) | undefined = undefined,
  ) {
    const shape = new Shapes().of([compileSchema(schema, () => {}).rule]);
    this.id = bodyIdOf(schema);
    this.shape = shape;
    this.allowsText =
      shape?.object.length === 0 &&
      shape.array.length === 0 &&
      shape.scalar.some((rules) => rules.every(({ types }) => types?.includes('string') !== false));
  }

  /**
   * Returns a body without its undeclared fields. Only the places of objects and arrays are checked.
   * @throws TrunklineError BODY_INVALID if the body could still hold undeclared fields.
   */
  text(body: string, expected: Expectation = 'any'): string {
    const { shape } = this;
    if (shape?.isOpen || (body === '' && (expected === 'any' || shape === undefined))) return body;
    if (shape === undefined) {
      this.removed([]);
      return '';
    }
    let value: unknown;
    try {
      value = JSON.parse(body);
    } catch {
      if (this.allowsText) return body;
      throw new TrunklineError('BODY_INVALID', 'the body is not JSON');
    }
    const removal = new Removal(body, expected);
    try {
      return removal.apply(shape, value);
    } finally {
      if (removal.firstRemoved !== undefined) this.removed(removal.firstRemoved);
    }
  }

  /**
   * Like `text`, for a whole RESPONSE. Returns the same array if nothing is removed.
   * @throws TrunklineError BODY_INVALID
   */
  message(message: Uint8Array): Uint8Array {
    const start = bodyStart(message, 0);
    if (start === message.length || this.shape?.isOpen) return message;
    if ((message[OFFSET.flags]! & Flag.REMOVED) === 0) return this.withDeclaredBody(message, start);
    // A deletion must arrive even if its body does not have the shape of a row.
    const tombstone = orMisfit(() => this.withDeclaredBody(message, start));
    return tombstone instanceof TrunklineError ? withBody(message, start, '') : tombstone;
  }

  private withDeclaredBody(message: Uint8Array, start: number): Uint8Array {
    const body = decode(message.subarray(start));
    const declared = this.text(body);
    return declared.length === body.length ? message : withBody(message, start, declared);
  }

  private removed(path: readonly (string | number)[]): void {
    this.onRemoved?.(pathText(path));
    this.onRemoved = undefined;
  }
}

function decode(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    throw new TrunklineError('BODY_INVALID', 'the body is not JSON');
  }
}

/** @param body A part of the message's own body. */
function withBody(message: Uint8Array, start: number, body: string): Uint8Array {
  const copy = new Uint8Array(Math.min(message.length, start + 3 * body.length));
  copy.set(message.subarray(0, start));
  const length = start + encoder.encodeInto(body, copy.subarray(start)).written;
  writeU32(copy, OFFSET.length, length);
  if (body === '') copy[OFFSET.flags]! &= ~Flag.JSON;
  return copy.subarray(0, length);
}

/** Returns what a function returns, or its BODY_INVALID error. */
export function orMisfit<Result>(run: () => Result): Result | TrunklineError {
  try {
    return run();
  } catch (error) {
    if (error instanceof TrunklineError && error.code === 'BODY_INVALID') return error;
    throw error;
  }
}
