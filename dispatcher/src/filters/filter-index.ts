import type { Filter, FilterInput, Predicate } from './filter.js';

/** Placeholder for an item that was removed while `match` was iterating over its list. */
const REMOVED = Symbol('gone');

/** The items that share one filter, so that the filter is evaluated once for all of them. */
class IndexEntry<T> {
  readonly items: (T | typeof REMOVED)[] = [];
  readonly positions = new Map<T, number>();
  /** Index of this entry in the list that contains it, for removal in constant time. */
  place = 0;
  /**
   * The part of the filter that the index lookup does not cover. Copied from the filter to save a property lookup per
   * message.
   */
  readonly residual: Predicate | undefined = undefined;
  constructor(
    readonly filter: Filter,
    readonly bucket: Bucket<T>,
  ) {
    this.residual = filter.residual;
  }
}

/**
 * A group of filters that all require the same message key or tag. Filters that require neither share one more group.
 */
class Bucket<T> {
  readonly entries: IndexEntry<T>[] = [];
  /**
   * Shortcut to the item of a group that has exactly one item, whose filter tests only the key or tag. It avoids CPU
   * cache misses in this common case.
   */
  only: T | undefined = undefined;

  /** Updates the shortcut for a group with a single item. Must be called after every change to the group. */
  refresh(): void {
    const [entry] = this.entries;
    const alone = this.entries.length === 1 && entry!.residual === undefined && entry!.items.length === 1;
    const item = alone ? entry!.items[0]! : REMOVED;
    this.only = item === REMOVED ? undefined : (item as T);
  }
}

/**
 * Finds the items whose filters match a message. A filter that requires `key == "X"` or `tag == "X"` is found by hash
 * lookup, so it costs nothing for other messages.
 *
 * An item may be added once per filter. Items may be added or removed during a match. Additions take effect from the
 * next message, and removals immediately.
 */
export class FilterIndex<T> {
  readonly #byField = { tag: new Map<string, Bucket<T>>(), key: new Map<string, Bucket<T>>() };
  readonly #others = new Bucket<T>();
  readonly #entries = new Map<Filter, IndexEntry<T>>();
  #size = 0;
  #bodyUsers = 0;
  #matching = 0;
  readonly #untidy = new Set<IndexEntry<T>>();

  /** Number of items. An item added with several filters counts once per filter. */
  get size(): number {
    return this.#size;
  }

  /** Whether any filter in the index reads the message body. */
  get usesBody(): boolean {
    return this.#bodyUsers > 0;
  }

  /** Adds an item with a filter. Does nothing if the pair is already in the index. */
  add(filter: Filter, item: T): void {
    const entry = this.#entries.get(filter) ?? this.#open(filter);
    if (entry.positions.has(item)) return;
    entry.positions.set(item, entry.items.push(item) - 1);
    entry.bucket.refresh();
    this.#size++;
  }

  /** Removes an item that was added with this filter. Does nothing if the pair is not in the index. */
  remove(filter: Filter, item: T): void {
    const entry = this.#entries.get(filter);
    const position = entry?.positions.get(item);
    if (entry === undefined || position === undefined) return;
    entry.positions.delete(item);
    this.#size--;
    if (this.#matching > 0) {
      entry.items[position] = REMOVED;
      entry.bucket.refresh();
      this.#untidy.add(entry);
      return;
    }
    const last = entry.items.pop() as T;
    if (position < entry.items.length) {
      entry.items[position] = last;
      entry.positions.set(last, position);
    }
    if (entry.items.length === 0) this.#close(entry);
    else entry.bucket.refresh();
  }

  /** Calls `visit` for every item whose filter matches. Does not allocate. */
  match(input: FilterInput, visit: (item: T) => void): void {
    this.#matching++;
    try {
      visitBucket(this.#others, input, visit);
      const { key, tag } = this.#byField;
      // Decode the key and tag only if a filter is indexed by them.
      const byKey = key.size > 0 ? key.get(input.key) : undefined;
      if (byKey !== undefined) visitBucket(byKey, input, visit);
      const byTag = tag.size > 0 ? tag.get(input.tag) : undefined;
      if (byTag !== undefined) visitBucket(byTag, input, visit);
    } finally {
      if (--this.#matching === 0 && this.#untidy.size > 0) this.#tidy();
    }
  }

  #open(filter: Filter): IndexEntry<T> {
    const bucket = this.#bucketFor(filter);
    const entry = new IndexEntry(filter, bucket);
    entry.place = bucket.entries.push(entry) - 1;
    this.#entries.set(filter, entry);
    if (filter.usesBody) this.#bodyUsers++;
    return entry;
  }

  #close({ filter, bucket, place }: IndexEntry<T>): void {
    this.#entries.delete(filter);
    if (filter.usesBody) this.#bodyUsers--;
    const { entries } = bucket;
    const last = entries.pop()!;
    if (place < entries.length) {
      entries[place] = last;
      last.place = place;
    }
    bucket.refresh();
    if (entries.length === 0 && filter.index !== undefined)
      this.#byField[filter.index.field].delete(filter.index.value);
  }

  /** Removes the placeholders left by items that were removed during a match. */
  #tidy(): void {
    for (const entry of this.#untidy) {
      let count = 0;
      for (const item of entry.items) {
        if (item === REMOVED) continue;
        entry.items[count] = item;
        entry.positions.set(item, count++);
      }
      entry.items.length = count;
      if (count === 0) this.#close(entry);
      else entry.bucket.refresh();
    }
    this.#untidy.clear();
  }

  #bucketFor({ index }: Filter): Bucket<T> {
    if (index === undefined) return this.#others;
    const buckets = this.#byField[index.field];
    const known = buckets.get(index.value);
    if (known !== undefined) return known;
    const bucket = new Bucket<T>();
    buckets.set(index.value, bucket);
    return bucket;
  }
}

/**
 * Calls `visit` for each item in a group whose filter matches the message. Items added during the iteration are
 * skipped.
 */
function visitBucket<T>(bucket: Bucket<T>, input: FilterInput, visit: (item: T) => void): void {
  if (bucket.only !== undefined) {
    visit(bucket.only);
    return;
  }
  const { entries } = bucket;
  for (let i = 0, many = entries.length; i < many; i++) {
    const { residual, items } = entries[i]!;
    if (residual !== undefined && !residual(input)) continue;
    for (let j = 0, count = items.length; j < count; j++) {
      const item = items[j]!;
      if (item !== REMOVED) visit(item as T);
    }
  }
}
