import { type ParamValues, selects } from './params-pattern.js';

/** The requests that have values at the same paths. */
class Shape<Item> {
  readonly items = new Set<Item>();
  /** A bucket with one item is the item itself, because most values belong to one request. */
  private readonly buckets = new Map<string, Item | Set<Item>>();

  add(item: Item, values: ParamValues): void {
    this.items.add(item);
    for (const name of bucketNames(values)) {
      const bucket = this.buckets.get(name);
      if (bucket instanceof Set) bucket.add(item);
      else this.buckets.set(name, bucket === undefined ? item : new Set([bucket, item]));
    }
  }

  delete(item: Item, values: ParamValues): void {
    this.items.delete(item);
    for (const name of bucketNames(values)) {
      const bucket = this.buckets.get(name);
      if (bucket instanceof Set && bucket.size > 1) bucket.delete(item);
      else this.buckets.delete(name);
    }
  }

  /** Returns the fewest items among which are all that a pattern selects. */
  candidates(pattern: ParamValues, paths: ParamValues): ReadonlySet<Item> {
    let fewest: ReadonlySet<Item> = this.items;
    for (const [path, hashes] of pattern) {
      if (!paths.has(path)) continue;
      const matches = hashes.map((hash) => this.bucket(`${path}=${hash}`)).reduce((all, each) => all.union(each));
      if (matches.size < fewest.size) fewest = matches;
    }
    return fewest;
  }

  private bucket(name: string): Set<Item> {
    const bucket = this.buckets.get(name);
    return bucket instanceof Set ? bucket : new Set(bucket === undefined ? [] : [bucket]);
  }
}

const bucketNames = (values: ParamValues): string[] =>
  [...values].flatMap(([path, hashes]) => hashes.map((hash) => `${path}=${hash}`));

const shapeName = (values: ParamValues): string => [...values.keys()].sort().join();

/** Finds the requests that an invalidation selects, in a time that depends on their number and not on that of all. */
export class ParamsIndex<Item extends object> {
  private readonly values = new Map<Item, ParamValues>();
  private readonly shapes = new Map<string, { readonly shape: Shape<Item>; readonly paths: ParamValues }>();

  /** Adds an item, or replaces its values. */
  set(item: Item, values: ParamValues): void {
    this.delete(item);
    this.values.set(item, values);
    const create = () => ({ shape: new Shape<Item>(), paths: values });
    this.shapes.getOrInsertComputed(shapeName(values), create).shape.add(item, values);
  }

  delete(item: Item): void {
    const values = this.values.get(item);
    if (values === undefined) return;
    this.values.delete(item);
    const name = shapeName(values);
    const { shape } = this.shapes.get(name)!;
    shape.delete(item, values);
    if (shape.items.size === 0) this.shapes.delete(name);
  }

  get size(): number {
    return this.values.size;
  }

  select(pattern: ParamValues): Item[] {
    const found: Item[] = [];
    for (const { shape, paths } of this.shapes.values()) {
      for (const item of shape.candidates(pattern, paths))
        if (selects(pattern, this.values.get(item)!)) found.push(item);
    }
    return found;
  }
}
