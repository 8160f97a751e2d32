/*
 * An empty Map or Set takes 150 to 190 bytes, and every queue has about ten that are usually empty. These replacements
 * take 32 bytes until the first entry is added.
 */

const NO_ENTRIES: ReadonlyMap<never, never> = new Map<never, never>();

/** A Map that allocates its storage with the first entry. */
export class LazyMap<Key, Value> {
  private map: Map<Key, Value> | undefined = undefined;

  get size(): number {
    return this.map === undefined ? 0 : this.map.size;
  }

  has(key: Key): boolean {
    return this.map?.has(key) ?? false;
  }

  get(key: Key): Value | undefined {
    return this.map?.get(key);
  }

  set(key: Key, value: Value): void {
    this.map ??= new Map();
    this.map.set(key, value);
  }

  delete(key: Key): boolean {
    return this.map?.delete(key) ?? false;
  }

  keys(): IterableIterator<Key> {
    return (this.map ?? NO_ENTRIES).keys();
  }

  values(): IterableIterator<Value> {
    return (this.map ?? NO_ENTRIES).values();
  }

  [Symbol.iterator](): IterableIterator<[Key, Value]> {
    return (this.map ?? NO_ENTRIES).entries();
  }
}

/** A Set that allocates its storage with the first value. */
export class LazySet<Value> {
  private set: Set<Value> | undefined = undefined;

  get size(): number {
    return this.set === undefined ? 0 : this.set.size;
  }

  has(value: Value): boolean {
    return this.set?.has(value) ?? false;
  }

  add(value: Value): void {
    this.set ??= new Set();
    this.set.add(value);
  }

  delete(value: Value): boolean {
    return this.set?.delete(value) ?? false;
  }

  /** Removes all values and releases the storage. An iteration in progress still yields the old values. */
  clear(): void {
    this.set = undefined;
  }

  [Symbol.iterator](): IterableIterator<Value> {
    return (this.set ?? NO_ENTRIES).keys();
  }
}
