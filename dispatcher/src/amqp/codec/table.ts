import { ByteReader } from './byte-reader.js';
import type { ByteWriter } from './byte-writer.js';
import { AmqpError } from './reply.js';
import { decodeText } from './text.js';

/** A 64-bit integer in a field table. A bigint is used only if a number would lose precision. */
export type FieldNumber = number | bigint;

/** An AMQP decimal, equal to `value` times 10 to the power of `-scale`. */
export interface FieldDecimal {
  readonly scale: number;
  readonly value: number;
}

/**
 * A field table value with its wire type. Types follow RabbitMQ, where `l` and `L` are both signed, and `s` is a 16-bit
 * integer instead of a short string.
 *
 * - `S` string (bytes if not valid UTF-8), `x` bytes, `t` boolean, `V` void, `F` table, `A` array
 * - `b` i8, `B` u8, `s` i16, `u` u16, `I` i32, `i` u32, `l` and `L` i64
 * - `T` seconds since the Unix epoch, `f` float, `d` double, `D` decimal
 *
 * A table or array that is nested too deeply to decode is kept as bytes, with its wire type in `undecoded`.
 */
export type FieldValue =
  | { readonly type: 'S'; readonly value: string | Uint8Array }
  | { readonly type: 'x'; readonly value: Uint8Array; readonly undecoded?: 'F' | 'A' }
  | { readonly type: 't'; readonly value: boolean }
  | { readonly type: 'V'; readonly value: undefined }
  | { readonly type: 'F'; readonly value: FieldTable }
  | { readonly type: 'A'; readonly value: readonly FieldValue[] }
  | { readonly type: 'D'; readonly value: FieldDecimal }
  | { readonly type: 'b' | 'B' | 's' | 'u' | 'I' | 'i' | 'f' | 'd'; readonly value: number }
  | { readonly type: 'l' | 'L' | 'T'; readonly value: FieldNumber };

/** An AMQP field table, in wire order. If a key occurs twice, the first value is used. */
export type FieldTable = ReadonlyMap<string, FieldValue>;

export const EMPTY_TABLE: FieldTable = new Map();

/** @limit Nested tables | {count} levels | Connection error 502, or status 400 */
export const MAX_DEPTH = 64;

/** What to do with values that are nested more than `MAX_DEPTH` levels deep. */
export type DeepValues = 'reject' | 'keep';

/** Returns the value of a string field, which may be binary, or undefined for a missing field or another type. */
export function textOf(field: FieldValue | undefined): string | undefined {
  if (field?.type !== 'S') return undefined;
  return typeof field.value === 'string' ? field.value : decodeText(field.value);
}

/** @throws AmqpError SYNTAX_ERROR */
export function decodeTable(bytes: Uint8Array, deep: DeepValues = 'reject'): FieldTable {
  const reader = new ByteReader(bytes);
  return readFields(reader, bytes.length, 0, deep);
}

/**
 * Reads a length-prefixed field table.
 * @throws AmqpError SYNTAX_ERROR
 */
export function readTable(reader: ByteReader, deep: DeepValues = 'reject'): FieldTable {
  return readFields(reader, reader.u32(), 0, deep);
}

function readFields(reader: ByteReader, length: number, depth: number, deep: DeepValues): FieldTable {
  if (length === 0) return EMPTY_TABLE;
  const end = endOf(reader, length, depth);
  const table = new Map<string, FieldValue>();
  while (reader.at < end) {
    const key = reader.shortText();
    const value = readValue(reader, depth, deep);
    if (!table.has(key)) table.set(key, value);
  }
  checkEnd(reader, end);
  return table;
}

function readArray(reader: ByteReader, depth: number, deep: DeepValues): FieldValue[] {
  const end = endOf(reader, reader.u32(), depth);
  const values: FieldValue[] = [];
  while (reader.at < end) values.push(readValue(reader, depth, deep));
  checkEnd(reader, end);
  return values;
}

function endOf(reader: ByteReader, length: number, depth: number): number {
  if (length > reader.left) throw new AmqpError('SYNTAX_ERROR', 'a table extends past the end of its frame');
  if (depth > MAX_DEPTH) throw new AmqpError('SYNTAX_ERROR', `tables are nested more than ${MAX_DEPTH} levels deep`);
  return reader.at + length;
}

function checkEnd(reader: ByteReader, end: number): void {
  if (reader.at !== end) throw new AmqpError('SYNTAX_ERROR', 'a value extends past the end of its table');
}

function readValue(reader: ByteReader, depth: number, deep: DeepValues): FieldValue {
  const type = String.fromCharCode(reader.u8());
  if (depth === MAX_DEPTH && deep === 'keep' && (type === 'F' || type === 'A')) {
    return { type: 'x', value: reader.longBytes(), undecoded: type };
  }
  switch (type) {
    case 'S':
      return { type, value: reader.longText() };
    case 'x':
      return { type, value: reader.longBytes() };
    case 't':
      return { type, value: reader.u8() !== 0 };
    case 'V':
      return { type, value: undefined };
    case 'F':
      return { type, value: readFields(reader, reader.u32(), depth + 1, deep) };
    case 'A':
      return { type, value: readArray(reader, depth + 1, deep) };
    case 'D':
      return { type, value: { scale: reader.u8(), value: reader.u32() } };
    case 'b':
      return { type, value: reader.i8() };
    case 'B':
      return { type, value: reader.u8() };
    case 's':
      return { type, value: reader.i16() };
    case 'u':
      return { type, value: reader.u16() };
    case 'I':
      return { type, value: reader.i32() };
    case 'i':
      return { type, value: reader.u32() };
    case 'f':
      return { type, value: reader.f32() };
    case 'd':
      return { type, value: reader.f64() };
    case 'l':
    case 'L':
      return { type, value: reader.i64() };
    case 'T':
      return { type, value: reader.u64() };
    default:
      throw new AmqpError('SYNTAX_ERROR', `a table contains a value of unknown type ${JSON.stringify(type)}`);
  }
}

/** Writes a length-prefixed field table. */
export function writeTable(writer: ByteWriter, table: FieldTable): void {
  writer.lengthPrefixed(() => writeFields(writer, table));
}

function writeFields(writer: ByteWriter, table: FieldTable): void {
  for (const [key, value] of table) {
    writer.shortText(key);
    writeValue(writer, value);
  }
}

/** Writes a field value, preceded by its type tag. */
export function writeValue(writer: ByteWriter, field: FieldValue): void {
  writer.u8((field.type === 'x' ? (field.undecoded ?? 'x') : field.type).charCodeAt(0));
  switch (field.type) {
    case 'S':
    case 'x':
      writer.longText(field.value);
      return;
    case 't':
      writer.u8(field.value ? 1 : 0);
      return;
    case 'V':
      return;
    case 'F':
      writeTable(writer, field.value);
      return;
    case 'A':
      writer.lengthPrefixed(() => {
        for (const value of field.value) writeValue(writer, value);
      });
      return;
    case 'D':
      writer.u8(field.value.scale);
      writer.u32(field.value.value);
      return;
    case 'b':
    case 'B':
      writer.u8(field.value);
      return;
    case 's':
    case 'u':
      writer.u16(field.value);
      return;
    case 'I':
    case 'i':
      writer.u32(field.value);
      return;
    case 'f':
      writer.f32(field.value);
      return;
    case 'd':
      writer.f64(field.value);
      return;
    default:
      writer.u64(field.value);
  }
}
