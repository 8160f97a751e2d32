// The body of a contract as a boundary: no field that it does not declare passes (docs/contracts.md).
import {
  bodyIdOf,
  bodyStart,
  decodeMeta,
  encodeMeta,
  Flag,
  type Meta,
  metaStart,
  OFFSET,
  TrunklineError,
  writeU32,
} from '@trunkline/proto/internal';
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
  /** Whether the body is a string or null. Plain text then is that string, whatever it looks like. */
  readonly isText: boolean;

  /** @param onRemoved Called once, with the path of the first field that is removed. */
  constructor(
    readonly schema: BodySchema,
    private onRemoved: ((path: string) => void) | undefined = undefined,
  ) {
    const shape = new Shapes().of([compileSchema(schema, () => {}).rule]);
    this.id = bodyIdOf(schema);
    this.shape = shape;
    this.isText = shape?.isText === true;
  }

  /**
   * Returns a JSON body without its undeclared fields. Only the places of objects and arrays are checked.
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
   * Like `text`, for a whole RESPONSE, whose plain text may also become a JSON string. Returns the same array if nothing
   * changes.
   * @throws TrunklineError BODY_INVALID
   */
  message(message: Uint8Array): Uint8Array {
    const start = bodyStart(message, 0);
    if (start === message.length || this.shape?.isOpen) return message;
    if ((message[OFFSET.flags]! & Flag.REMOVED) === 0) return this.withDeclaredBody(message, start);
    // A deletion must arrive even if its body does not have the shape of a row.
    const tombstone = orMisfit(() => this.withDeclaredBody(message, start));
    return tombstone instanceof TrunklineError ? withBody(message, '') : tombstone;
  }

  private withDeclaredBody(message: Uint8Array, start: number): Uint8Array {
    const body = decode(message.subarray(start));
    const flags = message[OFFSET.flags]!;
    const isDerived = (flags & Flag.DERIVED) !== 0;
    // The sender of a line has only inferred the flag JSON from its text.
    if (this.isText && (isDerived || (flags & Flag.JSON) === 0)) {
      const meta = isDerived ? {} : { ...metaOf(message), contentType: '' };
      const quoted = withBody(message, JSON.stringify(body), meta);
      quoted[OFFSET.flags] = (flags | Flag.JSON) & ~Flag.DERIVED;
      return quoted;
    }
    const declared = this.text(body);
    if (declared.length === body.length) return message;
    return withBody(message, declared, isDerived ? withFieldsOf(declared, metaOf(message)) : undefined);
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
    throw new TrunklineError('BODY_INVALID', 'the body is not UTF-8');
  }
}

const metaOf = (message: Uint8Array): Meta => decodeMeta(message, metaStart(message, 0), bodyStart(message, 0));

/** Drops the attributes whose fields have been removed from a body. */
function withFieldsOf(body: string, meta: Meta): Meta {
  const fields = Object(body === '' ? undefined : JSON.parse(body));
  const attrs = Object.entries(meta.attrs).filter(([name]) => Object.hasOwn(fields, name));
  return { ...meta, attrs: Object.fromEntries(attrs) };
}

/** @param meta Replaces the metadata of the message. */
function withBody(message: Uint8Array, body: string, meta?: Partial<Meta>): Uint8Array {
  const header = metaStart(message, 0);
  const metaBytes = meta === undefined ? message.subarray(header, bodyStart(message, 0)) : encodeMeta(meta);
  const start = header + metaBytes.length;
  const bytes = encoder.encode(body);
  const copy = new Uint8Array(start + bytes.length);
  copy.set(message.subarray(0, header));
  copy.set(metaBytes, header);
  copy.set(bytes, start);
  writeU32(copy, OFFSET.length, copy.length);
  new DataView(copy.buffer).setUint16(OFFSET.meta, metaBytes.length, true);
  if (body === '') copy[OFFSET.flags]! &= ~Flag.JSON;
  return copy;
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
