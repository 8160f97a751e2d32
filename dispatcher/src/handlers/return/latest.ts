import { messageKey, OFFSET, readU32, readU53 } from '@trunkline/proto/internal';
import type { HostLane } from '../adapter/host.js';
import type { LaneDelivery, ReturnHandler } from '../handlers.js';

/**
 * Limits on the number of message keys tracked and the bytes held back by one rate limiter. Above either limit, the
 * oldest held response is sent early.
 */
const MAX_KEYS = 100_000;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
/** Maximum number of idle keys evicted per timer callback. */
const MAX_EVICTIONS = 5000;

/**
 * Conflates responses: delivers the newest response per key at most `rate` times per second, and drops superseded
 * responses.
 */
export const latest: ReturnHandler = {
  check: (options) => (options.rate > 0 ? undefined : 'the return handler "latest" requires a rate above 0'),
  open: (lane, options) => new Latest(lane as HostLane, 1000 / options.rate),
};

interface KeyState {
  /** Earliest time at which the next response for this key may be sent. */
  due: number;
  /** The newest response for this key, held back until the rate limit allows sending it. */
  pending: Uint8Array | undefined;
}

class Latest implements LaneDelivery {
  readonly replaces = true;
  /**
   * Rate limit state per message key, ordered by last send time. The first key is therefore the next one allowed to
   * send.
   */
  private readonly keys = new Map<string, KeyState>();
  private pendingCount = 0;
  private pendingBytes = 0;
  /** Whether a response has been replaced since the last one was sent. */
  private hasReplaced = false;
  private wakeAt = Number.POSITIVE_INFINITY;

  constructor(
    private readonly lane: HostLane,
    private readonly interval: number,
  ) {}

  deliver(buffer: Uint8Array, start: number, end: number): void {
    const now = this.lane.now();
    for (let at = start; at < end;) {
      const next = at + readU32(buffer, at);
      this.take(messageKey(buffer, at), buffer, at, next, now);
      at = next;
    }
  }

  private take(name: string, buffer: Uint8Array, start: number, end: number, now: number): void {
    const key = this.keys.get(name);
    if (key === undefined || (key.pending === undefined && key.due <= now)) {
      this.sent(name, now);
      this.send(buffer, start, end);
      return;
    }
    if (key.pending === undefined) {
      this.pendingCount++;
      if (key.due < this.wakeAt) this.wake(key.due, now);
    } else this.hasReplaced = true;
    this.pendingBytes += end - start - (key.pending?.length ?? 0);
    key.pending = buffer.slice(start, end);
    if (this.pendingBytes > MAX_PENDING_BYTES) this.releaseOldest(now);
  }

  /** Sends the oldest delayed responses early, until the remaining responses fit within `MAX_PENDING_BYTES`. */
  private releaseOldest(now: number): void {
    for (const [name, key] of this.keys) {
      if (key.pending !== undefined) this.release(name, key.pending, now);
      if (this.pendingBytes <= MAX_PENDING_BYTES) return;
    }
  }

  private sent(name: string, now: number): void {
    this.keys.delete(name);
    this.keys.set(name, { due: now + this.interval, pending: undefined });
    if (this.keys.size > MAX_KEYS) this.evictOldest();
    // Start a timer that later discards the rate limit state of this message key, because the key may never be used
    // again.
    if (this.wakeAt === Number.POSITIVE_INFINITY) this.wake(now + this.interval, now);
  }

  private evictOldest(): void {
    const [name, { pending }] = this.keys.entries().next().value!;
    this.keys.delete(name);
    if (pending !== undefined) this.sendPending(pending);
  }

  private wake(at: number, now: number): void {
    this.wakeAt = at;
    this.lane.wake(Math.max(0, at - now));
  }

  onTimer(): void {
    const now = this.lane.now();
    let evicted = 0;
    this.wakeAt = Number.POSITIVE_INFINITY;
    for (const [name, key] of this.keys) {
      if (key.due > now || (evicted === MAX_EVICTIONS && this.pendingCount === 0)) {
        // Evicting idle keys is not urgent, so evictions are batched once per interval.
        const next = this.pendingCount > 0 ? key.due : now + (evicted === MAX_EVICTIONS ? 1 : this.interval);
        this.wake(next, now);
        return;
      }
      if (key.pending !== undefined) {
        this.release(name, key.pending, now);
        continue;
      }
      // This message key is no longer rate limited and has nothing to send, so its state can be dropped.
      this.keys.delete(name);
      evicted++;
    }
  }

  private release(name: string, message: Uint8Array, now: number): void {
    this.sent(name, now);
    this.sendPending(message);
  }

  private sendPending(message: Uint8Array): void {
    this.pendingCount--;
    this.pendingBytes -= message.length;
    this.send(message, 0, message.length);
  }

  flush(): void {
    const now = this.lane.now();
    for (const [name, key] of [...this.keys]) {
      if (this.pendingCount === 0) break;
      if (key.pending !== undefined) this.release(name, key.pending, now);
    }
  }

  firstDelayed(): number {
    if (this.pendingCount === 0) return 0;
    let first = Number.POSITIVE_INFINITY;
    for (const { pending } of this.keys.values()) {
      if (pending !== undefined) first = Math.min(first, readU53(pending, OFFSET.sequence));
    }
    return first;
  }

  private send(buffer: Uint8Array, start: number, end: number): void {
    if (this.hasReplaced) {
      this.hasReplaced = false;
      this.lane.reportReplaced();
    }
    const { members } = this.lane;
    for (let index = 0; index < members.length; index++) members[index]!.send(buffer, start, end, 1);
  }
}
