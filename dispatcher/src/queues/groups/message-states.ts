import { LazyMap, LazySet } from '../lazy-collections.js';
import { type Range, Ranges } from '../ranges.js';
import { DueIndex } from './due-index.js';
import { MessagePage, PAGE_MESSAGES, pageOf, SETTLED_PAGE, State } from './message-page.js';
import { JOURNAL_PAGE, SettledJournal } from './settled-journal.js';

/** Consecutive messages that are ready for redelivery and have the same delivery count. */
export interface ReadyRun {
  readonly first: number;
  readonly last: number;
  /** Number of failed delivery attempts so far. */
  readonly count: number;
  /** Whether the messages have never been delivered. */
  readonly fresh: boolean;
}

/** Changed blocks of message states, encoded for the store and keyed by block index. Null deletes the stored block. */
export type PageRecords = ReadonlyMap<number, Uint8Array | null>;

/**
 * Tracks the delivery state of each message in a consumer group's backlog. States are stored in fixed-size blocks
 * (pages), which are created only when needed. A commit writes only the changed pages, so its cost does not depend on
 * the size of the backlog.
 */
export class MessageStates {
  private readonly pages = new LazyMap<number, MessagePage>();
  /** Indexes of the pages whose messages the queue has removed. They need neither memory nor a record. */
  private forgotten: Ranges | undefined = undefined;
  private dueIndex: DueIndex | undefined = undefined;
  /** Number of messages in each state. The entries for open and settled messages are not accurate. */
  private readonly stateCounts = [0, 0, 0, 0, 0, 0, 0, 0];
  /** Index of the first block of message states that may contain a message ready for redelivery. */
  private readyFrom = Number.POSITIVE_INFINITY;
  private lastPage = -1;
  /** Blocks of message states that have changed since the last commit. */
  private readonly changed = new LazySet<number>();
  /** Blocks of message states that are in the store or in an unfinished commit. */
  private readonly stored = new LazySet<number>();
  private journal: SettledJournal | undefined = undefined;
  /** Whether the journal stands in for the changes that deliveries and acknowledgements make to the pages. */
  private isJournaling = false;
  /** Called when messages that were in flight or delayed become ready. */
  onReturned: ((first: number, last: number) => void) | undefined = undefined;

  constructor(
    /** Sequence number up to which the consumer group has finished with every message. Never decreases. */
    public position: number,
  ) {}

  private get dues(): DueIndex {
    this.dueIndex ??= new DueIndex((sequence, due) => this.isDelayedUntil(sequence, due));
    return this.dueIndex;
  }

  /** Whether any message above the position has another state than unread or in flight. */
  get hasPages(): boolean {
    return this.pages.size > 0 || this.forgotten !== undefined;
  }

  get memoryBytes(): number {
    let bytes = this.dueIndex?.memoryBytes ?? 0;
    for (const page of this.pages.values()) if (page !== SETTLED_PAGE) bytes += page.memoryBytes;
    return bytes;
  }

  private pageAt(index: number): MessagePage | undefined {
    return this.pages.get(index) ?? (this.forgotten?.has(index) ? SETTLED_PAGE : undefined);
  }

  /** Returns the last sequence number of the page with this index, or of the forgotten pages that it belongs to. */
  private endOf(index: number): number {
    return ((this.forgotten?.rangeOf(index)?.last ?? index) + 1) * PAGE_MESSAGES - 1;
  }

  get readyCount(): number {
    return this.stateCounts[State.READY]!;
  }

  /** Includes the scheduled messages. */
  get delayedCount(): number {
    return this.stateCounts[State.DELAYED]! + this.scheduledCount;
  }

  get scheduledCount(): number {
    return this.stateCounts[State.SCHEDULED]!;
  }

  get heldCount(): number {
    return this.stateCounts[State.HELD]!;
  }

  /** Number of messages that are waiting for redelivery, for a delay to end, for their key or for the dead letter queue. */
  get waitingCount(): number {
    const dead = this.stateCounts[State.DEAD]! + this.stateCounts[State.MOVING]!;
    return this.readyCount + this.delayedCount + this.heldCount + dead;
  }

  /** Number of unfinished messages that have failed repeatedly. */
  get failingCount(): number {
    let count = 0;
    for (const { failing } of this.pages.values()) count += failing;
    return count;
  }

  /** Sequence number of the oldest unfinished message that has failed repeatedly. */
  get firstFailing(): number | undefined {
    let first = Number.POSITIVE_INFINITY;
    for (const [index, { failing }] of this.pages) if (failing > 0) first = Math.min(first, index);
    const page = this.pages.get(first);
    if (page === undefined) return undefined;
    let offset = 0;
    while (!page.isFailing(offset)) offset++;
    return first * PAGE_MESSAGES + offset;
  }

  /** Sequence number of some message that is waiting for a retry delay. Scans the delayed messages. */
  get delayedRetry(): number | undefined {
    for (const [index, page] of this.pages) {
      if (page.stateCounts[State.DELAYED] === 0) continue;
      for (let offset = 0; offset < PAGE_MESSAGES; offset++) {
        if (page.countOf(offset) > 0 && page.stateOf(offset) === State.DELAYED) return index * PAGE_MESSAGES + offset;
      }
    }
    return undefined;
  }

  stateOf(sequence: number): number {
    if (sequence <= this.position) return State.SETTLED;
    return this.pageAt(pageOf(sequence))?.stateOf(sequence % PAGE_MESSAGES) ?? State.OPEN;
  }

  isSettled(sequence: number): boolean {
    return this.stateOf(sequence) === State.SETTLED;
  }

  /** Returns the number of failed delivery attempts of a message. */
  countOf(sequence: number): number {
    return this.pages.get(pageOf(sequence))?.countOf(sequence % PAGE_MESSAGES) ?? 0;
  }

  /** Returns the message ahead of which a scheduled one has joined its key, or 0. See `KeySchedule`. */
  placeOf(sequence: number): number {
    return this.pages.get(pageOf(sequence))?.placeOf(sequence % PAGE_MESSAGES) ?? 0;
  }

  /** Returns the time from the due time of a scheduled message until it joins its key, in ms. See `JoinTimes`. */
  waitOf(sequence: number): number {
    return this.pages.get(pageOf(sequence))?.waitOf(sequence % PAGE_MESSAGES) ?? 0;
  }

  private isDelayedUntil(sequence: number, due: number): boolean {
    if (this.stateOf(sequence) !== State.DELAYED) return false;
    return this.pages.get(pageOf(sequence))!.dueOf(sequence % PAGE_MESSAGES) === due;
  }

  /** Counts the messages in a range that the consumer group has not finished with. */
  countOpen(first: number, last: number): number {
    let count = 0;
    for (let next = Math.max(first, this.position + 1); next <= last;) {
      const index = pageOf(next);
      const end = Math.min(last, this.endOf(index));
      const page = this.pageAt(index);
      if (page === undefined) count += end - next + 1;
      else if (!page.isSettled) {
        for (let each = next; each <= end; each++) if (page.stateOf(each % PAGE_MESSAGES) !== State.SETTLED) count++;
      }
      next = end + 1;
    }
    return count;
  }

  /** Returns the first message in a range that the consumer group has not finished with. */
  firstUnfinished(first: number, last: number): number | undefined {
    for (let next = Math.max(first, this.position + 1); next <= last;) {
      const index = pageOf(next);
      const offset = this.pageAt(index)?.firstOpen(next % PAGE_MESSAGES) ?? next % PAGE_MESSAGES;
      const sequence = index * PAGE_MESSAGES + offset;
      if (offset < PAGE_MESSAGES) return sequence <= last ? sequence : undefined;
      next = this.endOf(index) + 1;
    }
    return undefined;
  }

  /** Returns the settled parts of a range. */
  settledIn(first: number, last: number): Range[] {
    const found: Range[] = [];
    const add = (from: number, to: number) =>
      found.push({ first: found.at(-1)?.last === from - 1 ? found.pop()!.first : from, last: to });
    if (first <= Math.min(last, this.position)) add(first, Math.min(last, this.position));
    for (let next = Math.max(first, this.position + 1); next <= last;) {
      const index = pageOf(next);
      const end = Math.min(last, this.endOf(index));
      const page = this.pageAt(index);
      if (page?.isSettled) add(next, end);
      else if (page !== undefined && page.stateCounts[State.SETTLED]! > 0) {
        for (let each = next; each <= end; each++)
          if (page.stateOf(each % PAGE_MESSAGES) === State.SETTLED) add(each, each);
      }
      next = end + 1;
    }
    return found;
  }

  // ---- State changes ----

  /**
   * Drops the pages that lie within a range of messages whose removal the store has recorded, so that one unfinished
   * message does not make the state grow with the later ones. Returns true if a stored page must be deleted.
   */
  forget(first: number, last: number): boolean {
    const from = Math.ceil(Math.max(first, this.position + 1) / PAGE_MESSAGES);
    const to = pageOf(last + 1) - 1;
    if (from > to) return false;
    const before = this.changed.size;
    this.forgotten ??= new Ranges();
    for (const range of this.forgotten.holes(from, to)) {
      const known = range.last - range.first < this.pages.size ? undefined : [...this.pages.keys()];
      const indexes = known ?? Array.from({ length: range.last - range.first + 1 }, (_, at) => range.first + at);
      for (const index of indexes) {
        if (index < range.first || index > range.last || !this.pages.has(index)) continue;
        this.settlePages(index * PAGE_MESSAGES, (index + 1) * PAGE_MESSAGES - 1, true);
        this.dropPage(index);
      }
    }
    this.forgotten.add(from, to);
    return this.changed.size > before;
  }

  private pageFor(sequence: number): MessagePage {
    const index = pageOf(sequence);
    let page = this.pageAt(index);
    if (page !== undefined) return page;
    page = new MessagePage();
    // The new block of states may begin with messages that the consumer group has already finished. Mark those messages
    // as settled.
    const settled = this.position + 1 - index * PAGE_MESSAGES;
    for (let offset = 0; offset < settled; offset++) page.set(offset, State.SETTLED);
    this.pages.set(index, page);
    this.lastPage = Math.max(this.lastPage, index);
    return page;
  }

  private put(sequence: number, state: number, fresh = false): void {
    const page = this.pageFor(sequence);
    const offset = sequence % PAGE_MESSAGES;
    this.stateCounts[page.stateOf(offset)]!--;
    this.stateCounts[state]!++;
    page.set(offset, state, fresh);
  }

  private isFresh(sequence: number): boolean {
    return this.pages.get(pageOf(sequence))?.isFresh(sequence % PAGE_MESSAGES) ?? false;
  }

  /**
   * Marks messages as finished, and advances the consumer group's position to just before the oldest unfinished
   * message.
   */
  settle(first: number, last: number): void {
    const from = Math.max(first, this.position + 1);
    if (from > last) return;
    const inOrder = from === this.position + 1;
    if (!inOrder || this.pages.size > 0) this.settlePages(from, last, inOrder);
    if (inOrder) this.moveTo(last);
    else if (this.isJournaling) this.journal!.add(from, last);
  }

  private settlePages(first: number, last: number, existing: boolean): void {
    for (let next = first; next <= last;) {
      const index = pageOf(next);
      const end = Math.min(last, this.endOf(index));
      const page = existing ? this.pages.get(index) : this.pageFor(next);
      if (page !== undefined && !page.isSettled) {
        for (let each = next; each <= end; each++) {
          const state = page.stateOf(each % PAGE_MESSAGES);
          if (state === State.SETTLED) continue;
          this.put(each, State.SETTLED);
          // The block of states needs no write if the store already shows the message as finished. That is the case if
          // the group's position has passed the message, or if the message was committed to the dead letter queue.
          if (!existing && state !== State.MOVING) this.progressed(index);
        }
        if (page.isSettled) this.pages.set(index, SETTLED_PAGE);
      }
      next = end + 1;
    }
  }

  private progressed(index: number): void {
    (this.isJournaling ? this.journal!.pages : this.changed).add(index);
  }

  private moveTo(last: number): void {
    const before = pageOf(this.position + 1);
    this.position = last;
    while (this.hasPages) {
      const next = this.position + 1;
      const page = this.pageAt(pageOf(next));
      if (page === undefined) break;
      const open = page.firstOpen(next % PAGE_MESSAGES);
      if (open === next % PAGE_MESSAGES) break;
      this.position = page.isSettled ? this.endOf(pageOf(next)) : pageOf(next) * PAGE_MESSAGES + open - 1;
    }
    this.forgotten?.remove(0, pageOf(this.position + 1) - 1);
    if (this.forgotten?.size === 0) this.forgotten = undefined;
    this.dropPages(before, pageOf(this.position + 1));
  }

  /** Drops the blocks of message states that the consumer group's position has moved past. */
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
    this.journal?.pages.delete(index);
    if (this.stored.has(index)) this.changed.add(index);
    else this.changed.delete(index);
  }

  /**
   * Marks unfinished messages as ready for redelivery. If `counted` is true, increments their failed delivery count.
   * `fresh` is true if no handler has seen the messages, which are then not flagged as redelivered.
   */
  requeue(first: number, last: number, counted: boolean, fresh = false): void {
    for (let next = Math.max(first, this.position + 1); next <= last; next++) {
      if (this.isSettled(next)) continue;
      if (counted) this.setCount(next, this.countOf(next) + 1);
      this.put(next, State.READY, fresh || this.isFresh(next));
      this.readyFrom = Math.min(this.readyFrom, pageOf(next));
    }
    this.onReturned?.(first, last);
  }

  /** Keeps a message that was just read ready for another consumer. `fresh` is true if it has never been delivered. */
  leaveReady(sequence: number, fresh: boolean): void {
    this.put(sequence, State.READY, fresh);
    this.readyFrom = Math.min(this.readyFrom, pageOf(sequence));
    if (fresh) this.changed.add(pageOf(sequence));
  }

  /** Keeps a message back until the earlier ones with its key are finished. `fresh` is true if it has never been delivered. */
  hold(sequence: number, fresh = this.isFresh(sequence)): void {
    const isStoredAlike = fresh === this.isFresh(sequence) && this.stateOf(sequence) !== State.DELAYED;
    if (!isStoredAlike) this.changed.add(pageOf(sequence));
    this.put(sequence, State.HELD, fresh);
  }

  /** Keeps a message back until it joins its key. `fresh` is true if it has never been delivered. */
  schedule(sequence: number, due: number, fresh = this.isFresh(sequence)): void {
    if (!this.isDelayedUntil(sequence, due)) this.changed.add(pageOf(sequence));
    this.put(sequence, State.SCHEDULED, fresh);
    this.pageFor(sequence).setDue(sequence % PAGE_MESSAGES, due);
  }

  /** Turns a scheduled message into a delayed one. */
  unschedule(sequence: number): void {
    this.put(sequence, State.DELAYED, this.isFresh(sequence));
    this.dues.add(sequence, this.pageFor(sequence).dueOf(sequence % PAGE_MESSAGES), this.delayedCount);
  }

  setPlace(sequence: number, place: number): void {
    this.pageFor(sequence).setPlace(sequence % PAGE_MESSAGES, place);
    this.changed.add(pageOf(sequence));
  }

  setWait(sequence: number, wait: number): void {
    if (wait === this.waitOf(sequence)) return;
    this.pageFor(sequence).setWait(sequence % PAGE_MESSAGES, wait);
    this.changed.add(pageOf(sequence));
  }

  setCount(sequence: number, count: number): void {
    if (count === this.countOf(sequence)) return;
    this.pageFor(sequence).setCount(sequence % PAGE_MESSAGES, count);
    this.changed.add(pageOf(sequence));
  }

  /** Delays a message until `due`. `fresh` is true if the message has never been delivered. */
  delay(sequence: number, due: number, fresh: boolean): void {
    this.put(sequence, State.DELAYED, fresh);
    this.pageFor(sequence).setDue(sequence % PAGE_MESSAGES, due);
    this.dues.add(sequence, due, this.delayedCount);
    this.changed.add(pageOf(sequence));
  }

  /** Due time of the earliest delayed message. */
  get earliestDue(): number | undefined {
    return this.delayedCount === 0 ? undefined : this.dues.earliest;
  }

  /** Returns up to `max` delayed messages that are due at `time`, the earliest first. */
  dueBy(time: number, max: number): number[] {
    return this.dueIndex?.peek(time, max) ?? [];
  }

  /** Marks up to `max` delayed messages that are due at `now` as ready. Returns the number of such messages. */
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

  /** Marks all delayed messages that have failed before as ready. Returns their number. */
  endRetryDelays(): number {
    const before = this.delayedCount;
    for (const [index, page] of this.pages) {
      for (let offset = 0; offset < PAGE_MESSAGES && page.stateCounts[State.DELAYED]! > 0; offset++) {
        if (page.stateOf(offset) !== State.DELAYED || page.countOf(offset) === 0) continue;
        const sequence = index * PAGE_MESSAGES + offset;
        this.requeue(sequence, sequence, false);
        this.changed.add(index);
      }
    }
    return before - this.delayedCount;
  }

  /** Returns the first range of up to `max` consecutive messages that are ready for redelivery, at or after `from`. */
  firstReady(max: number, from = 0): ReadyRun | undefined {
    if (this.readyCount === 0) return undefined;
    for (
      let index = Math.max(this.readyFrom, pageOf(Math.max(from, this.position + 1)));
      index <= this.lastPage;
      index++
    ) {
      const page = this.pages.get(index);
      if (page === undefined || page.stateCounts[State.READY] === 0) continue;
      if (from === 0) this.readyFrom = index;
      const start = index * PAGE_MESSAGES;
      const offset = page.firstReady(Math.max(0, from - start));
      if (offset === PAGE_MESSAGES) continue;
      const end = page.endOfRun(offset, Math.min(PAGE_MESSAGES, offset + max));
      const fresh = page.isFresh(offset);
      return { first: start + offset, last: start + end - 1, count: page.countOf(offset), fresh };
    }
    return undefined;
  }

  /** Yields the sequence numbers of the messages from `from` on that are ready for redelivery, in order. */
  *ready(from = 0): Generator<number> {
    let left = this.readyCount;
    const firstPage = Math.max(this.readyFrom, pageOf(Math.max(from, this.position + 1)));
    for (let index = firstPage; left > 0 && index <= this.lastPage; index++) {
      const page = this.pages.get(index);
      if (page === undefined || page.stateCounts[State.READY] === 0) continue;
      const start = index * PAGE_MESSAGES;
      for (let at = page.firstReady(Math.max(0, from - start)); at < PAGE_MESSAGES; at = page.firstReady(at + 1)) {
        yield start + at;
        left--;
      }
    }
  }

  /** Marks a range of messages as in flight. */
  deliver(first: number, last: number): void {
    for (let next = first; next <= last; next++) {
      if (this.isFresh(next)) this.progressed(pageOf(next));
      this.put(next, State.OPEN);
    }
  }

  /** Marks a message as a dead letter. `moving` is true once the dead letter is part of the next commit. */
  deadLetter(sequence: number, moving: boolean): void {
    const before = this.stateOf(sequence);
    if (before === State.SETTLED) return;
    this.put(sequence, moving ? State.MOVING : State.DEAD, this.isFresh(sequence));
    if (moving || before === State.MOVING || before === State.DELAYED) this.changed.add(pageOf(sequence));
  }

  // ---- Persistence ----

  /**
   * Encodes the blocks of message states that have changed since the last call.
   * @param useJournal Requires that the commit marks the group as having consumers, because the journal omits deliveries.
   */
  takeChanges(useJournal = false): PageRecords {
    const records = new Map<number, Uint8Array | null>();
    if (useJournal) this.journal ??= new SettledJournal();
    this.isJournaling = useJournal;
    const { journal } = this;
    if (journal !== undefined) {
      if (!useJournal || journal.isFull) for (const index of journal.clear()) this.changed.add(index);
      const record = journal.takeRecord(this.position);
      if (record !== undefined) records.set(JOURNAL_PAGE, record);
    }
    for (const index of this.changed) {
      const offset = Math.max(0, this.position + 1 - index * PAGE_MESSAGES);
      const record = this.pages.get(index)?.encode(offset);
      if (record !== undefined) {
        records.set(index, record);
        this.stored.add(index);
      } else if (this.stored.delete(index)) records.set(index, null);
    }
    this.changed.clear();
    return records;
  }

  /** Marks blocks of message states as changed again after their commit failed, so that the next commit writes them. */
  notStored(records: PageRecords): void {
    for (const index of records.keys()) {
      if (index === JOURNAL_PAGE) this.journal!.rewrite();
      else {
        this.changed.add(index);
        this.stored.add(index);
      }
    }
  }

  /** Returns the indexes of the blocks of message states that may exist in the store. */
  storedPages(): Iterable<number> {
    return this.journal?.isStored ? [...this.stored, JOURNAL_PAGE] : this.stored;
  }

  /**
   * Loads a block of message states from the store. States above sequence number `last` are reset, because the queue
   * has lost those messages. `delivered` is a time: delayed messages that were due by then will be flagged as
   * redelivered.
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
      if (page.placeOf(offset) > last + 1 || (page.placeOf(offset) > 0 && start + offset > last)) {
        page.setPlace(offset, start + offset > last ? 0 : last + 1);
        this.changed.add(index);
      }
      const state = page.stateOf(offset);
      if (page.isFresh(offset) && (state === State.DELAYED ? page.dueOf(offset) : 0) <= delivered) {
        page.set(offset, state);
        this.changed.add(index);
      }
      this.stateCounts[state]!++;
      if (state === State.DELAYED) this.dues.add(start + offset, page.dueOf(offset), Number.POSITIVE_INFINITY);
    }
  }

  /** Applies a stored journal up to sequence number `upTo`. The next commit replaces it with pages. */
  restoreJournal(ranges: readonly Range[], upTo: number): void {
    for (const { first, last } of ranges) this.settle(first, Math.min(last, upTo));
    this.journal = new SettledJournal();
    this.journal.rewrite();
  }

  /** Counts a failed attempt for the ready messages in the ranges, up to sequence number `upTo`. */
  countFailures(ranges: readonly Range[], upTo: number): void {
    for (const { first, last } of ranges) {
      for (let sequence = first; sequence <= Math.min(last, upTo); sequence++) {
        if (this.stateOf(sequence) === State.READY) this.setCount(sequence, this.countOf(sequence) + 1);
      }
    }
  }

  /** Completes recovery after a restart by requeuing every unacknowledged message. */
  restored(next: number): void {
    this.moveTo(this.position);
    for (let sequence = this.position + 1; sequence < next; sequence++) {
      const index = pageOf(sequence);
      if (this.pageAt(index)?.isSettled) sequence = this.endOf(index);
      else if (this.stateOf(sequence) === State.OPEN) this.requeue(sequence, sequence, false);
    }
  }
}
