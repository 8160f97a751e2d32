/**
 * Run-time values of the filter language.
 *
 * Numbers use the same representation as message attributes, so attributes and JSON need no conversion. A safe integer
 * other than -0 is an int, and every other `number` is a double. Integers beyond ±(2^53-1) are bigints: an int up to
 * 2^63-1, and a uint above. Only values produced by the expression itself are boxed: `Double` for an integral double
 * (5.0), and `Uint` for a uint in the int range (5u).
 */

/** A double with an integral value, boxed to distinguish it from an int. */
export class Double {
  constructor(readonly value: number) {}
}

/** An unsigned integer produced by a literal such as `5u` or by `uint()`. */
export class Uint {
  constructor(readonly value: bigint) {}
}

/** The result of the `type()` function. */
export class TypeName {
  constructor(readonly name: string) {}
}

class Failed {
  readonly reason = 'the expression cannot be evaluated with these values';
}

/**
 * Marker value for a filter evaluation error, such as an operator applied to the wrong types. The message does not
 * match, and the error is counted.
 */
export const FAILED = new Failed();

/**
 * Any value that a filter expression can produce. `undefined` stands for a missing field, which makes the filter not
 * match without counting as an error.
 */
export type Value = unknown;

export const MIN_INT = -(2n ** 63n);
export const MAX_INT = 2n ** 63n - 1n;
export const MAX_UINT = 2n ** 64n - 1n;

export const typeNames: ReadonlyMap<string, TypeName> = new Map(
  ['int', 'uint', 'double', 'string', 'bool', 'bytes', 'list', 'map', 'null_type', 'type'].map((name) => [
    name,
    new TypeName(name),
  ]),
);

export type Kind = 'int' | 'uint' | 'double' | 'string' | 'bool' | 'bytes' | 'list' | 'map' | 'null_type' | 'type';

export function failed(value: Value): boolean {
  return value === undefined || value === FAILED;
}

/** Returns the CEL type of a value, or undefined for a value that cannot occur in a message. */
export function kindOf(value: Value): Kind | undefined {
  switch (typeof value) {
    case 'number':
      return isInt(value) ? 'int' : 'double';
    case 'bigint':
      return value > MAX_INT ? 'uint' : 'int';
    case 'string':
      return 'string';
    case 'boolean':
      return 'bool';
    case 'object':
      if (value === null) return 'null_type';
      if (Array.isArray(value)) return 'list';
      if (value instanceof Uint8Array) return 'bytes';
      if (value instanceof Double) return 'double';
      if (value instanceof Uint) return 'uint';
      if (value instanceof TypeName) return 'type';
      return value === FAILED ? undefined : 'map';
    default:
      return undefined;
  }
}

export function isInt(value: number): boolean {
  return Number.isSafeInteger(value) && !Object.is(value, -0);
}

/** Unboxes a numeric value to an exact number or bigint. Returns undefined for non-numeric values. */
export function numeric(value: Value): number | bigint | undefined {
  if (typeof value === 'number' || typeof value === 'bigint') return value;
  if (value instanceof Double || value instanceof Uint) return value.value;
  return undefined;
}

export function double(value: number): number | Double {
  return isInt(value) ? new Double(value) : value;
}

/**
 * Converts a bigint to a filter integer: a number if that is exact, otherwise a bigint. Returns the error marker
 * `FAILED` on 64-bit overflow.
 */
export function int(value: bigint): Value {
  if (value < MIN_INT || value > MAX_INT) return FAILED;
  const near = Number(value);
  return Number.isSafeInteger(near) ? near : value;
}

export function uint(value: bigint): Value {
  if (value < 0n || value > MAX_UINT) return FAILED;
  return value > MAX_INT ? value : new Uint(value);
}

// Equality and ordering.

/** Deep equality. Numbers are compared by value regardless of type, and other values of different types are unequal. */
export function equal(a: Value, b: Value, budget: Budget): boolean {
  if (typeof a === 'string' || typeof b === 'string') {
    return a === b;
  }
  const left = numeric(a);
  const right = numeric(b);
  if (left !== undefined && right !== undefined) return sameNumber(left, right);
  if (left !== undefined || right !== undefined) return false;
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  const kind = kindOf(a);
  if (kind !== kindOf(b)) return false;
  if (kind === 'bytes') {
    budget.spend((a as Uint8Array).length >> 6);
    return compareBytes(a as Uint8Array, b as Uint8Array) === 0;
  }
  if (kind === 'list') return equalLists(a as Value[], b as Value[], budget);
  return kind === 'map' && equalMaps(a, b, budget);
}

function sameNumber(a: number | bigint, b: number | bigint): boolean {
  return typeof a === typeof b ? a === b : compareNumbers(a, b) === 0;
}

function equalLists(a: readonly Value[], b: readonly Value[], budget: Budget): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) {
    budget.spend(1);
    if (!equal(a[i], b[i], budget)) return false;
  }
  return true;
}

function equalMaps(a: object, b: object, budget: Budget): boolean {
  const keys = keysOf(a);
  if (keys.length !== keysOf(b).length) return false;
  for (const key of keys) {
    budget.spend(1);
    const other = lookUp(b, key);
    if (other === undefined || !equal(lookUp(a, key), other, budget)) return false;
  }
  return true;
}

/**
 * Compares two values and returns a negative number, 0 or a positive number. Returns NaN if an operand is NaN, and
 * undefined if the types cannot be ordered.
 */
export function compare(a: Value, b: Value): number | undefined {
  if (typeof a === 'number' && typeof b === 'number') return a < b ? -1 : a > b ? 1 : a === b ? 0 : Number.NaN;
  if (typeof a === 'string') return typeof b === 'string' ? compareText(a, b) : undefined;
  if (typeof a === 'boolean') return typeof b === 'boolean' ? Number(a) - Number(b) : undefined;
  if (a instanceof Uint8Array) return b instanceof Uint8Array ? compareBytes(a, b) : undefined;
  const left = numeric(a);
  const right = numeric(b);
  return left === undefined || right === undefined ? undefined : compareNumbers(left, right);
}

/** Compares numbers and bigints, relying on JavaScript comparing mixed operands by their exact values. */
function compareNumbers(a: number | bigint, b: number | bigint): number {
  return a < b ? -1 : a > b ? 1 : a >= b ? 0 : Number.NaN;
}

/** Compares strings by code point. JavaScript's UTF-16 order differs, because surrogates sort below U+E000..U+FFFF. */
export function compareText(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const left = a.charCodeAt(i);
    const right = b.charCodeAt(i);
    if (left !== right) return codePointOrder(left) - codePointOrder(right);
  }
  return a.length - b.length;
}

function codePointOrder(unit: number): number {
  return unit < 0xd800 ? unit : unit < 0xe000 ? unit + 0x2000 : unit - 0x800;
}

function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;
  return a.length - b.length;
}

// Lists and maps.

/** Returns the keys of a map. For a plain object, inherited properties are excluded. */
export function keysOf(map: object): readonly Value[] {
  return map instanceof Map ? [...map.keys()] : Object.keys(map);
}

/** Returns an element of a map or list, or undefined if the element is missing or the container has another type. */
export function lookUp(container: Value, key: Value): Value {
  if (typeof container !== 'object' || container === null) return undefined;
  if (Array.isArray(container)) {
    const index = key instanceof Double || key instanceof Uint ? Number(key.value) : key;
    return typeof index === 'number' && index >= 0 && index < container.length ? container[index] : undefined;
  }
  if (kindOf(container) !== 'map') return undefined;
  if (container instanceof Map) return container.get(mapKey(key));
  return typeof key === 'string' && Object.hasOwn(container, key)
    ? (container as Record<string, Value>)[key]
    : undefined;
}

/** Normalizes a key of a map literal, so that equal numbers of different types are the same key. */
export function mapKey(value: Value): Value {
  const number = numeric(value);
  if (number === undefined) return value;
  const near = Number(number);
  return near === number || (Number.isSafeInteger(near) && BigInt(near) === number) ? near : number;
}

/** The number of steps that a filter evaluation may still perform. */
export class Budget {
  left = 0;
  /** @throws BudgetSpent */
  spend(steps: number): void {
    this.left -= steps;
    if (this.left < 0) throw spent;
  }
}

class BudgetSpent {
  readonly reason = 'the filter evaluation exceeded its step limit';
}
const spent = new BudgetSpent();
