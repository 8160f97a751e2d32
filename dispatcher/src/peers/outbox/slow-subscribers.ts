import type { payload } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { CreditHold } from './credit-hold.js';
import { Outbox, type OutboxLimit } from './outbox.js';
import { type OutboxPort, SlowPort } from './outbox-port.js';
import type { Subscriber } from './recipient.js';

/** The throttle and the dedicated outbox of a subscriber whose handlers are slow. */
interface SlowSubscriber {
  readonly port: SlowPort;
  readonly outbox: Outbox;
  /** Time at which throttling started, in ms. */
  readonly since: number;
}

/**
 * Throttles a session's slow subscribers so that they do not delay its other subscriptions. Each slow subscriber gets
 * its own send buffer. Together, these buffers may use as much memory as the session's main buffer (`session.outbox`).
 */
export class SlowSubscribers implements OutboxLimit {
  private readonly subscribers = new Map<Subscriber, SlowSubscriber>();
  /**
   * The buffer space for slow subscribers is divided into this many equal parts. The number is a power of two, so that
   * the buffers rarely need resizing.
   */
  private parts = 1;

  constructor(
    private readonly session: OutboxPort,
    private readonly core: Core,
    private readonly currentHold: () => CreditHold | undefined,
  ) {}

  get outboxBytes(): number {
    return this.core.outboxBytes / this.parts;
  }

  /** Total bytes buffered for slow subscribers. */
  get bytes(): number {
    let bytes = 0;
    for (const { outbox } of this.subscribers.values()) bytes += outbox.bytes;
    return bytes;
  }

  /** Whether any slow subscriber has buffered messages or an unfinished snapshot. */
  get waiting(): boolean {
    for (const { outbox } of this.subscribers.values()) if (outbox.waiting) return true;
    return false;
  }

  entries(): Iterable<readonly [Subscriber, SlowSubscriber]> {
    return this.subscribers;
  }

  get(subscriber: Subscriber): SlowSubscriber | undefined {
    return this.subscribers.get(subscriber);
  }

  /**
   * Applies a client's flow-control limit to one subscriber. The first limit moves the subscriber's backlog from the
   * session's main send buffer to its own buffer.
   */
  flow(subscriber: Subscriber, { request, room, held, open }: payload.Flow, main: Outbox): void {
    let slow = this.subscribers.get(subscriber);
    if (slow === undefined) {
      if (open) return;
      slow = this.add(subscriber);
      main.moveTo(subscriber, slow.outbox);
    }
    slow.port.held = held;
    if (open) slow.port.open(request);
    else slow.port.limit(request, room);
    this.drainOne(subscriber, slow);
  }

  /** Removes the limit of a cancelled or moved request, which may unblock the subscriber's other requests. */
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

  /** Stops throttling a subscriber once the client has lifted its limit and its backlog is empty. */
  private review(subscriber: Subscriber, { port, outbox }: SlowSubscriber): void {
    if (port.bytes === Number.POSITIVE_INFINITY && !outbox.waiting) this.remove(subscriber);
  }

  /** Sends buffered messages after the session has received credit. */
  drain(): void {
    for (const [subscriber, slow] of this.subscribers) this.drainOne(subscriber, slow);
  }

  /**
   * Stops throttling a subscriber whose stream has ended. The backlog must be sent before the ID in its message headers
   * is reused for another stream.
   */
  ended(subscriber: Subscriber): void {
    const slow = this.subscribers.get(subscriber);
    if (slow === undefined) return;
    slow.port.bytes = Number.POSITIVE_INFINITY;
    this.drainOne(subscriber, slow);
  }

  /** Discards the backlog of a cancelled subscription. */
  forget(subscriber: Subscriber): void {
    this.subscribers.get(subscriber)?.outbox.forget(subscriber);
    this.remove(subscriber);
  }

  close(): void {
    for (const { outbox } of this.subscribers.values()) outbox.close();
    this.subscribers.clear();
  }
}
