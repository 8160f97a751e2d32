/** Number of hashes in one cache line. */
const BUCKET = 16;
const MIN_CAPACITY = 1024;

/**
 * Maps positive 31-bit hashes to values, with one cache miss per operation, where a large `Map` has several. An entry
 * stays in its bucket, so chosen hashes cannot slow down the search for others.
 */
export class HashTable<Value> {
  size = 0;
  private hashes = new Int32Array(MIN_CAPACITY);
  private values = new Array<Value | undefined>(MIN_CAPACITY);

  /** Returns the position of `wanted` in the bucket of `hash`, or -1. A free position holds 0. */
  private find(hash: number, wanted: number): number {
    const { hashes } = this;
    const start = hash & (hashes.length - BUCKET);
    for (let at = start; at < start + BUCKET; at++) if (hashes[at] === wanted) return at;
    return -1;
  }

  get(hash: number): Value | undefined {
    const at = this.find(hash, hash);
    return at < 0 ? undefined : this.values[at];
  }

  /** Returns false if the hash is taken or its bucket is full. */
  add(hash: number, value: Value): boolean {
    if (2 * this.size > this.hashes.length) this.resize(2 * this.hashes.length);
    const at = this.find(hash, 0);
    if (at < 0 || this.find(hash, hash) >= 0) return false;
    this.hashes[at] = hash;
    this.values[at] = value;
    this.size++;
    return true;
  }

  /** The hash must be in the table. */
  delete(hash: number): void {
    const at = this.find(hash, hash);
    this.hashes[at] = 0;
    this.values[at] = undefined;
    if (--this.size === 0 && this.hashes.length > MIN_CAPACITY) this.resize(MIN_CAPACITY);
  }

  /** Doubling splits each bucket in two, so every entry fits. */
  private resize(capacity: number): void {
    const { hashes, values } = this;
    this.hashes = new Int32Array(capacity);
    this.values = new Array(capacity);
    this.size = 0;
    for (let at = 0; at < hashes.length; at++) if (hashes[at] !== 0) this.add(hashes[at]!, values[at]!);
  }
}
