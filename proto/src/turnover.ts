/** Minimum number of deletions between two copies. */
const MIN_DELETIONS = 1024;

/**
 * A collection whose entries are short-lived. V8 links each outgrown table of a `Map` or `Set` to its successor, so once one
 * has reached the old generation, all later tables and their entries follow. Replacing the collection from time to time ends
 * that chain, and cuts garbage collection from 15% to 7% of the main thread's time while a group drains 1,000 keys.
 */
abstract class Turnover<Key, Items extends Pick<Set<Key>, 'size' | 'has' | 'delete'>> {
  private deletions = 0;
  /** Number of unfinished iterations, which would miss the changes of a copy. */
  private iterations = 0;

  constructor(protected items: Items) {}

  protected abstract copy(): Items;

  get size(): number {
    return this.items.size;
  }

  has(key: Key): boolean {
    return this.items.has(key);
  }

  delete(key: Key): boolean {
    const isDeleted = this.items.delete(key);
    if (++this.deletions >= Math.max(MIN_DELETIONS, 2 * this.items.size) && this.iterations === 0) {
      this.deletions = 0;
      this.items = this.copy();
    }
    return isDeleted;
  }

  protected *iterate<T>(select: (items: Items) => Iterable<T>): Generator<T, undefined> {
    this.iterations++;
    try {
      yield* select(this.items);
    } finally {
      this.iterations--;
    }
  }
}

/**
 * A `Map` for short-lived entries.
 * @internal
 */
export class TurnoverMap<Key, Value> extends Turnover<Key, Map<Key, Value>> implements ReadonlyMap<Key, Value> {
  constructor() {
    super(new Map());
  }

  protected copy(): Map<Key, Value> {
    return new Map(this.items);
  }

  get(key: Key): Value | undefined {
    return this.items.get(key);
  }

  set(key: Key, value: Value): void {
    this.items.set(key, value);
  }

  keys(): Generator<Key, undefined> {
    return this.iterate((items) => items.keys());
  }

  values(): Generator<Value, undefined> {
    return this.iterate((items) => items.values());
  }

  entries(): Generator<[Key, Value], undefined> {
    return this.iterate((items) => items);
  }

  [Symbol.iterator](): Generator<[Key, Value], undefined> {
    return this.entries();
  }

  forEach(visit: (value: Value, key: Key, map: ReadonlyMap<Key, Value>) => void): void {
    for (const [key, value] of this) visit(value, key, this);
  }
}

/**
 * A `Set` for short-lived items.
 * @internal
 */
export class TurnoverSet<Item> extends Turnover<Item, Set<Item>> {
  constructor() {
    super(new Set());
  }

  protected copy(): Set<Item> {
    return new Set(this.items);
  }

  add(item: Item): this {
    this.items.add(item);
    return this;
  }

  [Symbol.iterator](): Generator<Item, undefined> {
    return this.iterate((items) => items);
  }
}
