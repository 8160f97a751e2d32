// Lets a command wait until the client's queries show what was invalidated before its answer (PROTOCOL.md §53).
import { type Session, Timer, type Timers, Type } from '@trunkline/proto/internal';
import type { SubscriptionEntry } from './subscription-entry.js';

/** Longest wait after the answer, in milliseconds. */
const FLUSH_TIMEOUT = 2000;

interface Flush {
  /** The subscriptions that have yet to confirm. */
  readonly open: Set<SubscriptionEntry>;
  readonly timer: Timer;
  settle(): void;
}

export class Flushes {
  /** The subscriptions that the dispatcher has declared as queries. */
  readonly queries = new Set<SubscriptionEntry>();
  /** Shows the changes that would otherwise wait for the next frame. */
  render: (() => void) | undefined = undefined;
  /** By ascending number. */
  private readonly pending = new Map<number, Flush>();
  private last = 0;

  constructor(private readonly timers: Timers) {}

  /** Calls `settle` once all queries are up to date, the session is lost, or the time is up. */
  after(session: Session | undefined, settle: () => void): void {
    if (this.queries.size === 0 || session === undefined) {
      settle();
      return;
    }
    const sequence = ++this.last;
    const timer = new Timer({ onTimer: () => this.finish(sequence) });
    this.pending.set(sequence, { open: new Set(this.queries), timer, settle });
    this.timers.start(timer, FLUSH_TIMEOUT);
    for (const { code, request } of this.queries) session.send({ type: Type.FLUSH, code, line: request, sequence });
  }

  /** A FLUSHED also answers the earlier FLUSH messages of its request. */
  flushed(entry: SubscriptionEntry, upTo: number): void {
    for (const [sequence, { open }] of this.pending) {
      if (sequence > upTo) return;
      if (open.delete(entry) && open.size === 0) this.finish(sequence);
    }
  }

  removed(entry: SubscriptionEntry): void {
    if (this.queries.size > 0 && this.queries.delete(entry)) this.flushed(entry, this.last);
  }

  lost(): void {
    for (const sequence of this.pending.keys()) this.finish(sequence);
  }

  private finish(sequence: number): void {
    const { timer, settle } = this.pending.get(sequence)!;
    this.pending.delete(sequence);
    this.timers.stop(timer);
    // Tables emit their events in a microtask, which can be queued after this one. React renders in another.
    void Promise.resolve()
      .then(() => {})
      .then(() => this.render?.())
      .then(settle, settle);
  }
}
