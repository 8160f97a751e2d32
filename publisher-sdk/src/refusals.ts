import { type Lenient, MessageEncoder, sameBytes, silentLog, Timer, type Timers } from '@trunkline/proto/internal';
import type { RespondOptions } from './subscription.js';

/** Time after which a refused response that nothing waits for counts as lost, in milliseconds. */
const RETRY_WITHIN = 1000;

interface Refused {
  readonly key: string;
  /** The encoded response, because the handler may reuse its body for the next one. Undefined if it is of no use. */
  readonly bytes: Uint8Array | undefined;
}

export interface RefusalEvents {
  /** Whether the handler is waiting for `drained`. */
  readonly isDraining: boolean;
  /** Called when no response has been refused for a while. */
  calmed(): void;
}

/**
 * Finds out whether a handler retries the responses that `respond` has refused. The retry is the same response or,
 * after `drained`, the next response with the same key, because a loop may rebuild its body for each attempt.
 */
export class Refusals {
  /** Whether a refused response is waiting for its retry, or has been lost without a report. */
  isPending = false;
  private isLost = false;
  /** The latest refused response, unless the handler has called `drained` since. */
  private last: Refused | undefined = undefined;
  /** The number of refused responses per key for which the handler has called `drained`. */
  private readonly awaited = new Map<string, number>();
  /** Whether the handler has been refused or has waited since the timer started. */
  private isRecent = false;
  private readonly timer = new Timer({ onTimer: () => this.check() });

  constructor(
    private readonly timers: Timers,
    private readonly events: RefusalEvents,
  ) {}

  /** @param retried The result of `responding` for this response. */
  refused(body: unknown, options: Lenient<RespondOptions>, retried: Refused | undefined): void {
    this.last = retried ?? { key: options.key ?? '', bytes: this.isLost ? undefined : encode(body, options)?.slice() };
    this.isPending = true;
    this.touch();
  }

  /** Called when the handler calls `drained`, and when that call resolves. */
  drained(): void {
    const key = this.last?.key;
    if (key !== undefined) this.awaited.set(key, (this.awaited.get(key) ?? 0) + 1);
    this.last = undefined;
    this.touch();
  }

  /** Called before every response while `isPending` is true. Returns the latest refusal if the response repeats it. */
  responding(body: unknown, options: Lenient<RespondOptions>): Refused | undefined {
    const { last, awaited } = this;
    this.last = undefined;
    const key = options.key ?? '';
    const count = awaited.get(key) ?? 0;
    // Comparing encoded responses is costly, and changes nothing once one is lost.
    if (last !== undefined) this.isLost ||= !isSame(last.bytes, encode(body, options));
    else if (count > 1) awaited.set(key, count - 1);
    else awaited.delete(key);
    this.isPending = this.isLost || awaited.size > 0;
    return this.isLost ? undefined : last;
  }

  /**
   * Returns true once for the responses that have been lost so far.
   * @param isLastChance Whether a retry would come too late from now on.
   */
  takeLoss(isLastChance: boolean): boolean {
    const isLost = this.isLost || (isLastChance && this.isPending);
    this.isLost = false;
    if (isLastChance) {
      this.last = undefined;
      this.awaited.clear();
    }
    this.isPending = this.last !== undefined || this.awaited.size > 0;
    return isLost;
  }

  private touch(): void {
    if (this.timer.active) this.isRecent = true;
    else this.timers.start(this.timer, RETRY_WITHIN);
  }

  private check(): void {
    if (this.isRecent || this.events.isDraining) this.timers.start(this.timer, RETRY_WITHIN);
    else this.events.calmed();
    this.isRecent = false;
  }

  stop(): void {
    this.timers.stop(this.timer);
  }
}

let encoder: MessageEncoder | undefined;
/** Spares a loop that repeats a refused response an allocation for each attempt. */
const scratch = new Uint8Array(16 * 1024);

/** Returns the metadata and body of a response, which are valid until the next call. */
function encode(body: unknown, options: Lenient<RespondOptions>): Uint8Array | undefined {
  try {
    encoder ??= new MessageEncoder();
    const length = encoder.encode(body, options, silentLog);
    const bytes = length > scratch.length ? new Uint8Array(length) : scratch.subarray(0, length);
    encoder.write(bytes, 0);
    return bytes;
  } catch {
    return undefined;
  }
}

const isSame = (one: Uint8Array | undefined, other: Uint8Array | undefined): boolean =>
  one !== undefined && other !== undefined && sameBytes(one, other);
