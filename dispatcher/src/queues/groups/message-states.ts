import type { Range } from '../ranges.js';
import { DueIndex } from './due-index.js';
import { MessagePage, PAGE_MESSAGES, pageOf, SETTLED_PAGE, State } from './message-page.js';

/** Consecutive messages to deliver again that were delivered equally often. */
export interface ReadyRun {
  readonly first: number;
  readonly last: number;
  /** Deliveries that count, without the next one. */
  readonly count: number;
  /** Whether no consumer ever got them. */
  readonly fresh: boolean;
}

/** The records of the pages that changed, by page; null for one that says nothing any more. */
export type PageRecords = ReadonlyMap<number, Uint8Array | null>;

/**
 * What a group makes of the messages above its position. Their states are in pages, and a page exists only where a
 * message's state is another than "not read" or "in flight". A commit stores the pages that changed since the last one,
 * so it costs the same however many messages wait.
 */
export class MessageStates {
  private readonly pages = new Map<number, MessagePage>();
  private readonly dues = new DueIndex((sequence, due) => this.isDelayedUntil(sequence, due));
  /** Number of messages in each state. Those of settled and of open ones are not kept: not all of them have a page. */
  private readonly tally = new Float64Array(6);
  /** No page below has a message that is ready. */
  private readyFrom = Number.POSITIVE_INFINITY;
  private lastPage = -1;
  /** Pages whose records are out of date. */
  private changed = new Set<number>();
  /** Pages that have a record in the store, or in a commit under way. */
  private readonly stored = new Set<number>();

  constructor(
    /** Every message up to this sequence is settled. It never goes back. */
    public position: number,
  ) {}

  get readyCount(): number {
    return this.tally[State.READY]!;
  }

  get delayedCount(): number {
    return this.tally[State.DELAYED]!;
  }

  /** Number of messages that were read and are neither in flight nor settled. */
  get waitingCount(): number {
    return this.readyCount + this.delayedCount + this.tally[State.DEAD]! + this.tally[State.MOVING]!;
  }

  stateOf(sequence: number): number {
    if (sequence <= this.position) return State.SETTLED;
    return this.pages.get(pageOf(sequence))?.stateOf(sequence % PAGE_MESSAGES) ?? State.OPEN;
  }

  isSettled(sequence: number): boolean {
    return this.stateOf(sequence) === State.SETTLED;
  }

  /** How many deliveries of a message count. */
  countOf(sequence: number): number {
    return this.pages.get(pageOf(sequence))?.countOf(sequence % PAGE_MESSAGES) ?? 0;
  }

  private isDelayedUntil(sequence: number, due: number): boolean {
    if (this.stateOf(sequence) !== State.DELAYED) return false;
    return this.pages.get(pageOf(sequence))!.dueOf(sequence % PAGE_MESSAGES) === due;
  }

  /** Number of messages of a range that are not settled. */
  countOpen(first: number, last: number): number {
    let count = 0;
    for (let next = Math.max(first, this.position + 1); next <= last; ) {
      const index = pageOf(next);
      const end = Math.min(last, (index + 1) * PAGE_MESSAGES - 1);
      const page = this.pages.get(index);
      if (page === undefined) count += end - next + 1;
      else if (!page.isSettled) {
        for (let each = next; each <= end; each++) if (page.stateOf(each % PAGE_MESSAGES) !== State.SETTLED) count++;
      }
      next = end + 1;
    }
    return count;
  }

  // ---- changes ----

  private pageFor(sequence: number): MessagePage {
    const index = pageOf(sequence);
    let page = this.pages.get(index);
    if (page !== undefined) return page;
    page = new MessagePage();
    // a page that the position has reached is settled up to there
    const settled = this.position + 1 - index * PAGE_MESSAGES;
    for (let offset = 0; offset < settled; offset++) page.set(offset, State.SETTLED);
    this.pages.set(index, page);
    this.lastPage = Math.max(this.lastPage, index);
    return page;
  }

  private put(sequence: number, state: number, fresh = false): void {
    const page = this.pageFor(sequence);
    const offset = sequence % PAGE_MESSAGES;
    this.tally[page.stateOf(offset)]!--;
    this.tally[state]!++;
    page.set(offset, state, fresh);
  }

  private isFresh(sequence: number): boolean {
    return this.pages.get(pageOf(sequence))?.isFresh(sequence % PAGE_MESSAGES) ?? false;
  }

  /** Settles messages. The position moves on over everything that is settled behind it. */
  settle(first: number, last: number): void {
    const from = Math.max(first, this.position + 1);
    if (from > last) return;
    const inOrder = from === this.position + 1;
    if (!inOrder || this.pages.size > 0) this.settlePages(from, last, inOrder);
    if (inOrder) this.moveTo(last);
  }

  private settlePages(first: number, last: number, existing: boolean): void {
    for (let next = first; next <= last; ) {
      const index = pageOf(next);
      const end = Math.min(last, (index + 1) * PAGE_MESSAGES - 1);
      const page = existing ? this.pages.get(index) : this.pageFor(next);
      if (page !== undefined && !page.isSettled) {
        for (let each = next; each <= end; each++) {
          const state = page.stateOf(each % PAGE_MESSAGES);
          if (state === State.SETTLED) continue;
          this.put(each, State.SETTLED);
          // below the position nothing is looked up, and the record has a dead letter as settled already
          if (!existing && state !== State.MOVING) this.changed.add(index);
        }
        if (page.isSettled) this.pages.set(index, SETTLED_PAGE);
      }
      next = end + 1;
    }
  }

  private moveTo(last: number): void {
    const before = pageOf(this.position + 1);
    this.position = last;
    while (this.pages.size > 0) {
      const next = this.position + 1;
      const page = this.pages.get(pageOf(next));
      if (page === undefined) break;
      const open = page.firstOpen(next % PAGE_MESSAGES);
      if (open === next % PAGE_MESSAGES) break;
      this.position = pageOf(next) * PAGE_MESSAGES + open - 1;
    }
    this.dropPages(before, pageOf(this.position + 1));
  }

  /** Forgets the pages that the position has left behind. */
  private dropPages(from: number, to: number): void {
    if (this.pages.size + this.stored.size === 0) return;
    const existing = to - from > this.pages.size + this.stored.size;
    const indexes = existing ? [...new Set([...this.pages.keys(), ...this.stored])] : undefined;
    if (indexes !== undefined) {
      for (const index of indexes) if (index < to) this.dropPage(index);
    } else {
      for (let index = from; index < to; index++) this.dropPage(index);
    }
  }

  private dropPage(index: number): void {
    this.pages.delete(index);
    if (this.stored.has(index)) this.changed.add(index);
    else this.changed.delete(index);
  }

  /**
   * Has messages delivered before new ones. Settled ones stay settled. `counted`: their last delivery was in vain, and
   * counts.
   */
  requeue(first: number, last: number, counted: boolean): void {
    for (let next = Math.max(first, this.position + 1); next <= last; next++) {
      if (this.isSettled(next)) continue;
      if (counted) this.setCount(next, this.countOf(next) + 1);
      this.put(next, State.READY, this.isFresh(next));
      this.readyFrom = Math.min(this.readyFrom, pageOf(next));
    }
  }

  setCount(sequence: number, count: number): void {
    if (count === this.countOf(sequence)) return;
    this.pageFor(sequence).setCount(sequence % PAGE_MESSAGES, count);
    this.changed.add(pageOf(sequence));
  }

  /** Delays a message until `due`. `fresh`: no consumer ever got it. */
  delay(sequence: number, due: number, fresh: boolean): void {
    this.put(sequence, State.DELAYED, fresh);
    this.pageFor(sequence).setDue(sequence % PAGE_MESSAGES, due);
    this.dues.add(sequence, due, this.delayedCount);
    this.changed.add(pageOf(sequence));
  }

  /** When the next delayed message is due. */
  get earliestDue(): number | undefined {
    return this.delayedCount === 0 ? undefined : this.dues.earliest;
  }

  /** Makes up to `max` messages ready whose delay is over at `now`. Returns how many it were. */
  endDelays(now: number, max: number): number {
    let ended = 0;
    for (; ended < max && this.delayedCount > 0; ended++) {
      const sequence = this.dues.take(now);
      if (sequence === undefined) break;
      this.requeue(sequence, sequence, false);
      this.changed.add(pageOf(sequence));
    }
    return ended;
  }

  /** The first messages to deliver again, at most `max`. */
  firstReady(max: number): ReadyRun | undefined {
    if (this.readyCount === 0) return undefined;
    for (let index = Math.max(this.readyFrom, pageOf(this.position + 1)); index <= this.lastPage; index++) {
      const page = this.pages.get(index);
      if (page === undefined || page.tally[State.READY] === 0) continue;
      this.readyFrom = index;
      let offset = 0;
      while (page.stateOf(offset) !== State.READY) offset++;
      const end = page.endOfRun(offset, Math.min(PAGE_MESSAGES, offset + max));
      const start = index * PAGE_MESSAGES;
      const fresh = page.isFresh(offset);
      return { first: start + offset, last: start + end - 1, count: page.countOf(offset), fresh };
    }
    return undefined;
  }

  /** All messages to deliver again, in order. */
  *ready(): Generator<number> {
    let left = this.readyCount;
    for (let index = Math.max(this.readyFrom, pageOf(this.position + 1)); left > 0 && index <= this.lastPage; index++) {
      const page = this.pages.get(index);
      if (page === undefined || page.tally[State.READY] === 0) continue;
      for (let offset = 0; offset < PAGE_MESSAGES; offset++) {
        if (page.stateOf(offset) !== State.READY) continue;
        yield index * PAGE_MESSAGES + offset;
        left--;
      }
    }
  }

  /** Messages that were ready or read are in flight from now on. */
  deliver(first: number, last: number): void {
    for (let next = first; next <= last; next++) {
      if (this.isFresh(next)) this.changed.add(pageOf(next));
      this.put(next, State.OPEN);
    }
  }

  /** `moving`: the dead letter is in the commit that is being put together. */
  deadLetter(sequence: number, moving: boolean): void {
    const before = this.stateOf(sequence);
    if (before === State.SETTLED) return;
    this.put(sequence, moving ? State.MOVING : State.DEAD, this.isFresh(sequence));
    if (moving || before === State.MOVING || before === State.DELAYED) this.changed.add(pageOf(sequence));
  }

  // ---- the store ----

  /** The records of what changed since they were asked for the last time. */
  takeChanges(): PageRecords {
    const records = new Map<number, Uint8Array | null>();
    for (const index of this.changed) {
      const offset = Math.max(0, this.position + 1 - index * PAGE_MESSAGES);
      const record = this.pages.get(index)?.encode(offset);
      if (record !== undefined) {
        records.set(index, record);
        this.stored.add(index);
      } else if (this.stored.delete(index)) records.set(index, null);
    }
    this.changed = new Set();
    return records;
  }

  /** These records were not stored. */
  notStored(records: PageRecords): void {
    for (const index of records.keys()) {
      this.changed.add(index);
      this.stored.add(index);
    }
  }

  /** Pages that may have a record in the store. */
  storedPages(): Iterable<number> {
    return this.stored;
  }

  /**
   * Takes over a page from the store. Messages above `last` are lost with the end of their queue. One that nobody had got
   * may have been delivered since if it was due at the time `delivered`.
   */
  restorePage(index: number, page: MessagePage, last: number, delivered: number): void {
    this.stored.add(index);
    if (index < pageOf(this.position + 1) || index > pageOf(last)) {
      this.changed.add(index);
      return;
    }
    this.pages.set(index, page);
    this.lastPage = Math.max(this.lastPage, index);
    const start = index * PAGE_MESSAGES;
    for (let offset = 0; offset < PAGE_MESSAGES; offset++) {
      if (start + offset <= this.position) page.set(offset, State.SETTLED);
      else if (start + offset > last && (page.stateOf(offset) !== State.OPEN || page.countOf(offset) > 0)) {
        page.set(offset, State.OPEN);
        page.setCount(offset, 0);
        this.changed.add(index);
      }
      const state = page.stateOf(offset);
      if (page.isFresh(offset) && (state === State.DELAYED ? page.dueOf(offset) : 0) <= delivered) {
        page.set(offset, state);
        this.changed.add(index);
      }
      this.tally[state]!++;
      if (state === State.DELAYED) this.dues.add(start + offset, page.dueOf(offset), Number.POSITIVE_INFINITY);
    }
  }

  /**
   * Everything is restored. What was read and is not settled is delivered again; `begun` was in the hands of handlers, so
   * its last delivery counts.
   */
  restored(next: number, begun: readonly Range[]): void {
    this.moveTo(this.position);
    for (const { first, last } of begun) {
      for (let sequence = first; sequence <= Math.min(last, next - 1); sequence++) {
        if (this.stateOf(sequence) === State.OPEN) this.setCount(sequence, this.countOf(sequence) + 1);
      }
    }
    for (let sequence = this.position + 1; sequence < next; sequence++) {
      const index = pageOf(sequence);
      if (this.pages.get(index)?.isSettled) sequence = (index + 1) * PAGE_MESSAGES - 1;
      else if (this.stateOf(sequence) === State.OPEN) this.requeue(sequence, sequence, false);
    }
  }
}
