// Keeps the gates' deadlines while their timers are late. A process that has been suspended reads its sockets before it
// runs a timer, and may find a response or a request there ahead of the invalidation that forbids it.
import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { NO_ID } from '../queries/freshness.js';
import { outdateStream } from '../queries/invalidations.js';
import type { Stream } from '../stream.js';
import { type Gate, GRACE } from './gate.js';

/** Interval at which the process notes that it is running, in ms. */
const TICK = 250;

interface Streams {
  service(code: number): { readonly streams: number } | undefined;
  streamsOf(code: number): Iterable<Stream>;
}

export class Deadlines implements TimerOwner {
  /** The codes of the authorizers that have streams. The timer runs only while there are any. */
  private readonly authorizers = new Set<number>();
  private readonly timer = new Timer(this);
  /** Time of the last `enforce`, which a busy process calls more often than its timers run, or Infinity while a suspension is being handled. */
  private runningAt = 0;
  /** The gates whose subscriptions continue although their decision is outdated, with the end of that period. */
  private readonly graces = new Map<Gate, number>();
  /** No period in `graces` ends earlier. */
  private firstEnd = Number.POSITIVE_INFINITY;

  constructor(
    private readonly core: Core,
    private readonly streams: Streams,
  ) {}

  /** Called for each stream of an authorizer. */
  watch({ code }: Stream): void {
    if (this.authorizers.size === 0) this.tick();
    this.authorizers.add(code);
  }

  beginGrace(gate: Gate, end: number): void {
    this.graces.set(gate, end);
    this.firstEnd = Math.min(this.firstEnd, end);
  }

  endGrace(gate: Gate): void {
    this.graces.delete(gate);
  }

  /** Whether no decision may be used before the next `enforce`. */
  get wasSuspended(): boolean {
    return this.core.now() - this.runningAt > GRACE;
  }

  /** Must precede each use of a decision, and each response of a service with `authorize`. */
  enforce(): void {
    if (this.authorizers.size === 0) return;
    const now = this.core.now();
    if (now - this.runningAt > GRACE) this.distrustAll();
    else if (now > this.runningAt) this.runningAt = now;
    if (now < this.firstEnd) return;
    this.firstEnd = Number.POSITIVE_INFINITY;
    for (const [gate, end] of this.graces)
      if (end <= now) gate.review();
      else this.firstEnd = Math.min(this.firstEnd, end);
  }

  /** An invalidation may have been sent a whole grace period ago, and have been given up since. */
  private distrustAll(): void {
    this.runningAt = Number.POSITIVE_INFINITY;
    for (const stream of [...this.authorizers].flatMap((code) => [...this.streams.streamsOf(code)])) {
      if (stream.isClosed || !stream.service.definition.isAuthorizer) continue;
      outdateStream(stream, NO_ID);
      stream.state.gate?.expire();
    }
    this.runningAt = this.core.now();
  }

  private tick(): void {
    this.runningAt = this.core.now();
    this.core.context.timers.start(this.timer, TICK);
  }

  onTimer(): void {
    this.enforce();
    for (const code of this.authorizers) if (!this.streams.service(code)?.streams) this.authorizers.delete(code);
    if (this.authorizers.size > 0) this.tick();
  }
}
