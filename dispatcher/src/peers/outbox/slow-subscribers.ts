import type { payload, Session } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { CreditHold } from './credit-hold.js';
import { Outbox, type OutboxBound } from './outbox.js';
import { SlowPort } from './outbox-port.js';
import type { Subscriber } from './recipient.js';

/** A subscriber whose handlers are behind, and what waits for it. */
interface SlowSubscriber {
  readonly port: SlowPort;
  readonly outbox: Outbox;
  /** Of the clock, ms. */
  readonly since: number;
}

/**
 * The subscribers of a session that get only what their handlers take, while all others go on. Each has an outbox of its
 * own. All of these together have the bound of `session.outbox` once more, in equal parts.
 */
export class SlowSubscribers implements OutboxBound {
  private readonly subscribers = new Map<Subscriber, SlowSubscriber>();
  /** A power of two: changing the bound, which concerns all of them, so costs little for each. */
  private parts = 1;

  constructor(
    private readonly session: Session,
    private readonly core: Core,
    private readonly currentHold: () => CreditHold | undefined,
  ) {}

  get outboxBytes(): number {
    return this.core.outboxBytes / this.parts;
  }

  /** Bytes that wait for all of them. */
  get bytes(): number {
    let bytes = 0;
    for (const { outbox } of this.subscribers.values()) bytes += outbox.bytes;
    return bytes;
  }

  /** Whether anything waits for one of them, be it a snapshot of which nothing is in memory. */
  get waiting(): boolean {
    for (const { outbox } of this.subscribers.values()) if (outbox.waiting) return true;
    return false;
  }

  /** Since when bytes wait for one of them, or `since` if that is earlier. */
  waitingSince(since: number | undefined): number | undefined {
    let first = since;
    for (const { outbox } of this.subscribers.values()) {
      if (outbox.bytes > 0 && (first === undefined || outbox.waitingSince < first)) first = outbox.waitingSince;
    }
    return first;
  }

  entries(): Iterable<readonly [Subscriber, SlowSubscriber]> {
    return this.subscribers;
  }

  get(subscriber: Subscriber): SlowSubscriber | undefined {
    return this.subscribers.get(subscriber);
  }

  /** The client says how much more the subscriber may get. `main` has what waited for it before. */
  flow(subscriber: Subscriber, { request, room, held, open }: payload.Flow, main: Outbox): void {
    let slow = this.subscribers.get(subscriber);
    if (slow === undefined) {
      if (open) return;
      slow = this.add(subscriber);
      main.handOver(subscriber, slow.outbox);
    }
    slow.port.held = held;
    if (open) slow.port.open(request);
    else slow.port.limit(request, room);
    this.drainOne(subscriber, slow);
  }

  /** One of its requests has left: the others go on as far as they may. */
  requestLeft(subscriber: Subscriber, request: number): void {
    const slow = this.subscribers.get(subscriber);
    if (slow === undefined) return;
    slow.port.open(request);
    this.drainOne(subscriber, slow);
  }

  private add(subscriber: Subscriber): SlowSubscriber {
    const port = new SlowPort(this.session);
    const outbox = new Outbox(port, this.core, this.currentHold, this, () => this.review(subscriber, slow));
    const slow: SlowSubscriber = { port, outbox, since: this.core.now() };
    this.subscribers.set(subscriber, slow);
    if (this.subscribers.size > this.parts) {
      this.parts *= 2;
      for (const each of this.subscribers.values()) each.outbox.trim();
    }
    return slow;
  }

  private remove(subscriber: Subscriber): void {
    if (this.subscribers.delete(subscriber) && this.parts > 1 && this.subscribers.size * 4 < this.parts)
      this.parts /= 2;
  }

  private drainOne(subscriber: Subscriber, slow: SlowSubscriber): void {
    slow.outbox.drain();
    this.review(subscriber, slow);
  }

  /** One that has everything, and no bound any more, is slow no longer. */
  private review(subscriber: Subscriber, { port, outbox }: SlowSubscriber): void {
    if (port.room === Number.POSITIVE_INFINITY && !outbox.waiting) this.remove(subscriber);
  }

  /** The session has credit again. */
  drain(): void {
    for (const [subscriber, slow] of this.subscribers) this.drainOne(subscriber, slow);
  }

  /**
   * The subscriber's stream has ended: what waits goes out at once. The line id may soon be another stream's, and nothing
   * comes behind it.
   */
  ended(subscriber: Subscriber): void {
    const slow = this.subscribers.get(subscriber);
    if (slow === undefined) return;
    slow.port.room = Number.POSITIVE_INFINITY;
    this.drainOne(subscriber, slow);
  }

  /** The client cancelled the subscription: nothing is sent for it any more. */
  forget(subscriber: Subscriber): void {
    this.subscribers.get(subscriber)?.outbox.forget(subscriber);
    this.remove(subscriber);
  }

  close(): void {
    for (const { outbox } of this.subscribers.values()) outbox.close();
    this.subscribers.clear();
  }
}
