import { hashOf } from '../../core/hash.js';
import { TextMap } from '../../core/text-map.js';
import { HashTable } from './hash-table.js';

/** Identifies a command, or the request of a keyed call. */
export interface OutcomeKey {
  readonly id: string;
  /** Equal IDs have equal hashes. See `hashOfKey`. */
  readonly hash: number;
}

/** Returns a positive number of 30 bits, which V8 stores without an allocation. */
export const hashOfKey = (key: string): number => hashOf(key) >>> 2 || 1;

/** Where a value is stored: under its hash, or under its ID if there was no room for that. */
export type Slot = number | OutcomeKey;

/** A map that usually needs only the hashes of its keys, which take less time and memory than their IDs. */
export class KeyIndex<Value extends object> {
  private readonly byHash = new HashTable<Value>();
  private readonly byId = new TextMap<OutcomeKey & { readonly value: Value }>();
  /** The number of entries of `byId` with each hash. */
  private readonly collisions = new Map<number, number>();

  get size(): number {
    return this.byHash.size + this.byId.size;
  }

  /** Returns the only slot that can hold the key. The caller must compare the ID of its value. */
  slotOf(key: OutcomeKey): Slot {
    return (this.collisions.has(key.hash) ? this.byId.get(key.id) : undefined) ?? key.hash;
  }

  hasHash(hash: number): boolean {
    return this.byHash.get(hash) !== undefined || this.collisions.has(hash);
  }

  get(slot: Slot): Value | undefined {
    return typeof slot === 'number' ? this.byHash.get(slot) : this.byId.get(slot.id)?.value;
  }

  add({ id, hash }: OutcomeKey, value: Value): Slot {
    if (this.byHash.add(hash, value)) return hash;
    const slot = { id, hash, value };
    this.byId.set(id, slot);
    this.collisions.set(hash, (this.collisions.get(hash) ?? 0) + 1);
    return slot;
  }

  delete(slot: Slot): void {
    if (typeof slot === 'number') {
      this.byHash.delete(slot);
      return;
    }
    this.byId.delete(slot.id);
    const left = this.collisions.get(slot.hash)! - 1;
    if (left > 0) this.collisions.set(slot.hash, left);
    else this.collisions.delete(slot.hash);
  }
}
