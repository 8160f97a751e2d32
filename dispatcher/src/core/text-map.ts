/**
 * Maximum length of a string used directly as a `Map` key. V8 hashes strings above 16,383 characters by length only, so
 * long keys of equal length would all collide.
 */
const HASHED = 16_000;

/** A map with string keys of any length. Long keys are split into segments to avoid hash collisions in V8. */
export class TextMap<T extends object> {
  private readonly short = new Map<string, T>();
  /** Nested maps for long keys, indexed by the first segment of the key. */
  private long: Map<string, TextMap<T>> | undefined = undefined;
  private longSize = 0;

  get size(): number {
    return this.short.size + this.longSize;
  }

  get(text: string): T | undefined {
    if (text.length <= HASHED) return this.short.get(text);
    return this.long?.get(text.slice(0, HASHED))?.get(text.slice(HASHED));
  }

  set(text: string, value: T): void {
    if (text.length <= HASHED) {
      this.short.set(text, value);
      return;
    }
    this.long ??= new Map();
    const piece = text.slice(0, HASHED);
    let rest = this.long.get(piece);
    if (rest === undefined) {
      rest = new TextMap();
      this.long.set(piece, rest);
    }
    this.longSize -= rest.size;
    rest.set(text.slice(HASHED), value);
    this.longSize += rest.size;
  }

  delete(text: string): void {
    if (text.length <= HASHED) {
      this.short.delete(text);
      return;
    }
    const piece = text.slice(0, HASHED);
    const rest = this.long?.get(piece);
    if (rest === undefined) return;
    this.longSize -= rest.size;
    rest.delete(text.slice(HASHED));
    this.longSize += rest.size;
    if (rest.size === 0) this.long!.delete(piece);
  }

  values(): IterableIterator<T> {
    // Fast path for the usual case without long keys. Iterating through a generator takes three times as long.
    return this.long === undefined ? this.short.values() : this.allValues();
  }

  private *allValues(): Generator<T> {
    yield* this.short.values();
    for (const rest of this.long?.values() ?? []) yield* rest.values();
  }
}
