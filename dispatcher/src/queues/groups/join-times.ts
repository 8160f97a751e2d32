// A publisher that schedules several jobs for one moment computes a delay for each, so latency decides which is due
// first. To keep their order, a scheduled message waits for the earlier ones of its key that join shortly after it is due.

import { hashOf } from '../../core/hash.js';

/** Maximum time for which a due message waits before it joins its key, in ms. */
const MAX_WAIT = 1000;
const MIN_CAPACITY = 16;

/**
 * The times at which the scheduled messages of one group join their keys. This is a hash table by key and interval of
 * `MAX_WAIT`, in typed arrays of 20 bytes per entry. A collision of key hashes only makes two keys wait for each other.
 */
export class JoinTimes {
  private times = new Float64Array(MIN_CAPACITY);
  private hashes = new Uint32Array(MIN_CAPACITY);
  /** The first entry of each slot and the successor of each entry, as an index plus 1, or 0 for none. */
  private firsts = new Uint32Array(MIN_CAPACITY);
  private nexts = new Uint32Array(MIN_CAPACITY);
  private length = 0;

  /** Returns the time for which a message that is due at `due` waits for those that were added before, in ms. */
  waitOf(key: string, due: number): number {
    const hash = hashOf(key);
    const { times, hashes, firsts, nexts } = this;
    let wait = 0;
    for (let time = due; time <= due + MAX_WAIT; time += MAX_WAIT) {
      for (let entry = firsts[this.slotOf(hash, time)]!; entry > 0; entry = nexts[entry - 1]!) {
        const later = times[entry - 1]! - due;
        if (hashes[entry - 1] === hash && later > wait && later <= MAX_WAIT) wait = later;
      }
    }
    return wait;
  }

  /** Adds the join time of a message. Times up to `stored`, its time of storage, can delay no later message. */
  add(key: string, time: number, stored: number): void {
    const hash = hashOf(key);
    for (let entry = this.firsts[this.slotOf(hash, time)]!; entry > 0; entry = this.nexts[entry - 1]!)
      if (this.times[entry - 1] === time && this.hashes[entry - 1] === hash) return;
    if (this.length === this.times.length) this.rebuild(stored);
    this.insert(hash, time);
  }

  private slotOf(hash: number, time: number): number {
    return ((hash ^ Math.imul(Math.floor(time / MAX_WAIT), 0x9e3779b1)) >>> 0) % this.firsts.length;
  }

  private insert(hash: number, time: number): void {
    const slot = this.slotOf(hash, time);
    this.times[this.length] = time;
    this.hashes[this.length] = hash;
    this.nexts[this.length] = this.firsts[slot]!;
    this.firsts[slot] = ++this.length;
  }

  /** Discards the times up to `passed`, and makes room for half as many entries as remain. */
  private rebuild(passed: number): void {
    const { times, hashes } = this;
    const kept = times.reduce((count, time) => count + (time > passed ? 1 : 0), 0);
    const capacity = MIN_CAPACITY + Math.ceil(1.5 * kept);
    this.times = new Float64Array(capacity);
    this.hashes = new Uint32Array(capacity);
    this.firsts = new Uint32Array(capacity);
    this.nexts = new Uint32Array(capacity);
    this.length = 0;
    for (let index = 0; index < times.length; index++)
      if (times[index]! > passed) this.insert(hashes[index]!, times[index]!);
  }
}
