import { MAX_DELAY, messageKey, Timer } from '@trunkline/proto/internal';
import type { LaneMember } from '../handlers.js';
import type { HostLane } from './host.js';
import type { LazyMessage } from './lane-message.js';

/**
 * Maximum memory for the held messages of one lane, in bytes. Above it, the oldest are sent early.
 * @limit Messages that a return handler holds | {bytes} per lane, counting {bytes OVERHEAD} more for each | The oldest
 * are sent early.
 */
const MAX_BYTES = 32 * 1024 * 1024;
/** Estimated memory of a held message apart from its bytes. */
const OVERHEAD = 768;

/** The chosen subscribers, or undefined for all. */
export type Recipients = readonly LaneMember[] | undefined;

interface Held {
  readonly message: LazyMessage;
  readonly key: string;
  readonly timer: Timer;
  to: Recipients;
  /** Clock time in ms. The timer's deadline is rounded up, and a busy process runs it later still. */
  dueAt: number;
  delayMs: number;
  /** The next held message with the same key. */
  newer: Held | undefined;
}

/** The messages that a handler has postponed. Those of one key leave in order. */
export class HeldMessages {
  /** In order of sequence numbers. */
  private readonly all = new Map<LazyMessage, Held>();
  private readonly byKey = new Map<string, { oldest: Held; newest: Held }>();
  /** Messages that were sent or replaced without the handler's knowledge, so that it may still try to send them. */
  private readonly settled = new WeakSet<LazyMessage>();
  private bytes = 0;

  constructor(
    private readonly lane: HostLane,
    /** Whether a newer message discards the held one of its key, instead of following it. */
    private readonly replaces: boolean,
    private readonly emit: (message: LazyMessage, to: Recipients) => void,
  ) {}

  has(message: LazyMessage): boolean {
    return this.all.has(message);
  }

  isSettled(message: LazyMessage): boolean {
    return this.settled.has(message);
  }

  /** The lowest sequence number, or 0. */
  get first(): number {
    return this.all.keys().next().value?.sequence ?? 0;
  }

  /** Adds the lane's newest message, or reschedules a held one. */
  hold(message: LazyMessage, delayMs: number, to: Recipients): void {
    // Read first, because the handler may have computed the delay from the clock.
    const now = this.lane.now();
    const held = this.all.get(message) ?? this.add(message, delayMs);
    held.to = to?.slice();
    held.delayMs = Math.min(MAX_DELAY, delayMs);
    held.dueAt = now + held.delayMs;
    this.lane.timers.start(held.timer, held.delayMs);
    if (!this.lane.mayHold) this.releaseDownTo(0);
    // Release an eighth at once, because finding the first entry of a Map is slow after many deletions.
    else if (this.bytes > MAX_BYTES) this.releaseDownTo(MAX_BYTES - MAX_BYTES / 8);
  }

  private add(message: LazyMessage, delayMs: number): Held {
    if (this.replaces) this.makeWayFor(message, delayMs);
    message.detach();
    const key = messageKey(message.buffer, 0);
    const timer = new Timer({ onTimer: () => this.release(held) });
    const held: Held = { message, key, timer, to: undefined, dueAt: 0, delayMs, newer: undefined };
    const queue = this.byKey.get(key);
    if (queue === undefined) this.byKey.set(key, { oldest: held, newest: held });
    else {
      queue.newest.newer = held;
      queue.newest = held;
    }
    this.all.set(message, held);
    this.charge(message.buffer.length + OVERHEAD);
    return held;
  }

  /**
   * Sends or discards the older messages with this message's key, and stops holding the message itself.
   * @param delayMs The delay for which the message is about to be held, if any.
   */
  makeWayFor(message: LazyMessage, delayMs?: number): void {
    if (this.all.size === 0) return;
    const key = this.all.get(message)?.key ?? messageKey(message.buffer, message.start);
    for (let held = this.byKey.get(key)?.oldest; held !== undefined; held = held.newer) {
      this.removeOldest(held);
      if (held.message === message) return;
      this.settled.add(held.message);
      // Messages without a delay wait for the same run of the timers, so replacing one postpones nothing.
      const isConflated = held.delayMs === 0 && delayMs === 0;
      if (!this.replaces || (!isConflated && held.dueAt <= this.lane.now())) this.emit(held.message, held.to);
    }
  }

  releaseDownTo(bytes: number): void {
    for (const held of this.all.values()) {
      if (this.bytes <= bytes) return;
      this.release(held);
    }
  }

  private release({ message, to }: Held): void {
    this.makeWayFor(message);
    this.settled.add(message);
    this.emit(message, to);
  }

  close(): void {
    for (const held of this.all.values()) this.removeOldest(held);
  }

  /** Removes the oldest message of a key. */
  private removeOldest({ message, key, timer, newer }: Held): void {
    if (newer === undefined) this.byKey.delete(key);
    else this.byKey.get(key)!.oldest = newer;
    this.all.delete(message);
    this.lane.timers.stop(timer);
    this.charge(-message.buffer.length - OVERHEAD);
  }

  private charge(bytes: number): void {
    this.bytes += bytes;
    this.lane.memory.add(bytes);
  }
}
