import { Fifo } from '@trunkline/proto/internal';
import { OverloadDetector, type Tolerances } from './overload-detector.js';

/** Equal timeouts arrive with some jitter, so a call outwaits them only by this factor plus this many ms. */
const JITTER_FACTOR = 1.02;
const JITTER = 20;
const TOLERANCES: Tolerances = { together: 0, withJitter: (timeout) => timeout * JITTER_FACTOR + JITTER };

/** What an `OverloadQueue` needs to know about its items. */
export interface QueueTraits<Item> {
  /** Whether only callers wait for the item. Other items, such as subscriptions, keep their order. */
  isCall(item: Item): boolean;
  /** Time since which the item's requester has waited, in ms. */
  since(item: Item): number;
  /** False for an item that was cancelled while queued. */
  isWaiting(item: Item): boolean;
}

/** The state of a queue that serves the newest calls first. */
interface Overload<Item> {
  /** The wait after which a call has outwaited the callers that timed out, in ms. */
  patience: number;
  /** The items that are not calls. */
  readonly ordered: Fifo<Item>;
  /** The oldest calls, which were passed over because they could no longer finish in time. */
  readonly late: Fifo<Item>;
}

/**
 * A FIFO queue for work whose callers can time out. Under overload, that order would give every place to a caller that
 * is about to leave. So once many queued calls have timed out after starting, it serves:
 *
 * 1. the oldest item, if a call has outwaited those callers;
 * 2. the items that are not calls, oldest first;
 * 3. the newest call or, if the backlog fits into the callers' timeout, the oldest that can finish in time.
 *
 * That lasts until the queue is empty, no call has been overtaken for that timeout, or the `OverloadLease` expires. The
 * end of a stall undoes what its timeouts have changed.
 */
export class OverloadQueue<Item> {
  /** In order of arrival. Under overload, only the calls. */
  private readonly items = new Fifo<Item>();
  private overload: Overload<Item> | undefined = undefined;
  /** The running calls that have started since the queue was last empty, with the times of arrival and start. */
  private readonly running = new Map<Item, { readonly since: number; readonly startedAt: number }>();
  /** Its window counts outcomes. */
  private readonly detector = new OverloadDetector(TOLERANCES);
  private lastAbandonedAt = Number.NEGATIVE_INFINITY;
  /** The `patience` at the last answer, or 0 for the order of arrival. */
  private patienceAtAnswer = 0;

  constructor(private readonly traits: QueueTraits<Item>) {}

  /** Includes the cancelled items that have not been removed yet. */
  get size(): number {
    const { items, overload } = this;
    return items.size + (overload === undefined ? 0 : overload.ordered.size + overload.late.size);
  }

  get isOverloaded(): boolean {
    return this.overload !== undefined;
  }

  push(item: Item): void {
    if (this.overload === undefined || this.traits.isCall(item)) this.items.push(item);
    else this.overload.ordered.push(item);
  }

  /** Returns the item whose turn it is. That can be a cancelled one, which the caller must `take` and discard. */
  peek(now: number): Item | undefined {
    const { items, overload, traits } = this;
    if (overload === undefined) return items.peek();
    const oldest = overload.late.peek() ?? items.peek();
    const other = overload.ordered.peek();
    if (oldest === undefined) return other;
    if (!traits.isWaiting(oldest)) return oldest;
    const since = traits.since(oldest);
    if (now - since <= overload.patience) return other ?? this.nextCall(overload, now);
    return other !== undefined && traits.since(other) <= since ? other : oldest;
  }

  private nextCall({ late }: Overload<Item>, now: number): Item {
    const { items, traits } = this;
    const wait = this.detector.forecast!.tolerableWait(now, this.size);
    while (wait > 0 && items.size > 0 && now - traits.since(items.peek()!) > wait) late.push(items.shift()!);
    if (items.size === 0) return late.at(late.size - 1)!;
    return items.at(wait > 0 ? 0 : items.size - 1)!;
  }

  /** Removes the item that `peek` has returned. A call counts as running until its outcome is reported, or `forget`. */
  take(item: Item, now: number): void {
    const { items, overload, traits } = this;
    if (overload === undefined) items.shift();
    else this.takeUnderOverload(overload, item, now);
    if (this.size === 0) this.reset();
    else if (traits.isWaiting(item) && traits.isCall(item))
      this.running.set(item, { since: traits.since(item), startedAt: now });
  }

  private takeUnderOverload({ ordered, late }: Overload<Item>, item: Item, now: number): void {
    const { items } = this;
    const first = [items, ordered, late].find((list) => list.peek() === item);
    const newest = items.size > 0 ? items : late;
    if (first !== undefined) first.shift();
    else newest.remove(newest.size - 1, 1);
    if (!this.traits.isWaiting(item)) return;
    const end = this.detector.started(now, this.size, first === undefined || late.size > 0);
    if (end !== undefined && ordered.size === 0) this.restoreOrder(late);
  }

  private restoreOrder(late: Fifo<Item>): void {
    const { items } = this;
    if (late.size > 0) for (const call of [...late.take(), ...items.take()]) items.push(call);
    this.reset();
  }

  /** Returns to the order of arrival and forgets the running calls. Called when `isCall` has become false for all items. */
  endOverload(): void {
    const { items, overload, traits } = this;
    if (overload !== undefined) {
      const all = [...overload.late.take(), ...items.take(), ...overload.ordered.take()];
      for (const item of all.sort((a, b) => traits.since(a) - traits.since(b))) items.push(item);
    }
    this.reset();
  }

  /** Removes the items for which `wanted` returns false. */
  retain(wanted: (item: Item) => boolean): void {
    this.items.retain(wanted);
    this.overload?.ordered.retain(wanted);
    this.overload?.late.retain(wanted);
    if (this.size === 0) this.reset();
  }

  /** Records the first reply to an item. A call that continues after it can still time out. */
  answered(item: Item): void {
    if (this.isRunning(item)) this.detector.count(1);
  }

  /** Records that a caller has reported a timeout. */
  timedOut(item: Item, now: number): void {
    if (!this.isRunning(item)) return;
    const { since, startedAt } = this.running.get(item)!;
    this.running.delete(item);
    const { detector } = this;
    if (!detector.timedOut(since, now - startedAt)) return;
    // After a pause of either process, timeouts arrive together and late, and would raise the required wait.
    if (!detector.separate(now) && this.overload !== undefined) return;
    detector.count(1);
    const evidence = detector.blame({ waited: now - since }, now);
    if (evidence !== undefined) this.serveNewestFirst(evidence.patience);
  }

  /**
   * Records that the last caller has left without a reason, which is how an HTTP client times out. Calls that are
   * abandoned together count once, so that a cancelled batch does not reorder the others.
   */
  abandoned(item: Item, now: number): void {
    if (!this.isRunning(item)) return;
    if (now === this.lastAbandonedAt) this.forget(item);
    else this.timedOut(item, now);
    this.lastAbandonedAt = now;
  }

  /** Records that a call has ended with its answer. */
  finished(item: Item, now: number): void {
    if (!this.isRunning(item)) return;
    const duration = now - this.running.get(item)!.startedAt;
    this.running.delete(item);
    if (this.detector.answered(duration, now, this.detector.forecast)) this.endStall();
    this.patienceAtAnswer = this.overload?.patience ?? 0;
  }

  private endStall(): void {
    const { overload, patienceAtAnswer } = this;
    if (overload === undefined) return;
    overload.patience = patienceAtAnswer;
    if (patienceAtAnswer === 0 && overload.ordered.size === 0) this.restoreOrder(overload.late);
  }

  /** Records that an item has ended. */
  forget(item: Item): void {
    if (this.running.size > 0) this.running.delete(item);
  }

  private isRunning(item: Item): boolean {
    return this.running.size > 0 && this.running.has(item);
  }

  /** If the calls that have outwaited the others are too many as well, their timeouts raise the required wait. */
  private serveNewestFirst(patience: number): void {
    if (this.overload === undefined) {
      this.overload = { patience: 0, ordered: new Fifo(), late: new Fifo() };
      for (const item of this.items.take()) this.push(item);
    }
    this.overload.patience = Math.max(this.overload.patience, patience);
  }

  private reset(): void {
    this.overload = undefined;
    if (this.running.size > 0) this.running.clear();
    this.detector.reset();
  }
}
