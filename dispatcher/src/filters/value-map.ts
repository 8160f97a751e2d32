import { asNumber } from './pitfalls.js';
import { numeric, type Value } from './values.js';

/** Identifies a value in a `Map`. Values that are equal in a filter have the same key. */
export type ValueKey = string | number | bigint | boolean | null;

/** Returns undefined for a list, a map, a type, an absent field or an error. */
export function valueKey(value: Value): ValueKey | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value;
  const number = numeric(value);
  if (number === undefined) return value instanceof Uint8Array ? `bytes ${value.join()}` : undefined;
  const near = Number(number);
  if (Number.isSafeInteger(near)) return near;
  // A large double equals the integer with its exact value.
  return typeof number === 'bigint' || Number.isInteger(number) ? BigInt(number) : number;
}

const isNumber = (key: ValueKey | undefined): boolean => typeof key === 'number' || typeof key === 'bigint';

/** Returns the key of the number that a string spells, if any. */
function spelledNumber(key: ValueKey): ValueKey | undefined {
  const converted = typeof key === 'string' ? valueKey(asNumber(key)) : undefined;
  return isNumber(converted) ? converted : undefined;
}

/** A map from filter values, which also finds the entries that differ only as `17` and `"17"` do. */
export class ValueMap<T> {
  private readonly items = new Map<ValueKey, T>();
  private numbers = 0;
  /** The items whose keys are strings, by the number that each spells. Built when a number is first looked up. */
  private spellings: Map<ValueKey, Set<T>> | undefined = undefined;

  get(key: ValueKey): T | undefined {
    return this.items.get(key);
  }

  /** The key must be new. */
  add(key: ValueKey, item: T): T {
    this.items.set(key, item);
    if (isNumber(key)) this.numbers++;
    this.addSpelling(key, item);
    return item;
  }

  /** The key must be present. */
  delete(key: ValueKey): void {
    const number = this.spellings && spelledNumber(key);
    if (number !== undefined) {
      const spelled = this.spellings!.get(number)!;
      spelled.delete(this.items.get(key)!);
      if (spelled.size === 0) this.spellings!.delete(number);
    }
    this.items.delete(key);
    if (isNumber(key)) this.numbers--;
  }

  /** Returns the items whose keys would equal this one after converting a string to a number, if there are any. */
  mistyped(key: ValueKey): Iterable<T> | undefined {
    if (isNumber(key)) {
      if (this.numbers === this.items.size) return undefined;
      if (this.spellings === undefined) {
        this.spellings = new Map();
        for (const [each, item] of this.items) this.addSpelling(each, item);
      }
      return this.spellings.get(key);
    }
    const number = this.numbers > 0 ? spelledNumber(key) : undefined;
    const item = number === undefined ? undefined : this.items.get(number);
    return item === undefined ? undefined : [item];
  }

  private addSpelling(key: ValueKey, item: T): void {
    const { spellings } = this;
    const number = spellings && spelledNumber(key);
    if (number !== undefined) spellings!.set(number, (spellings!.get(number) ?? new Set<T>()).add(item));
  }
}
