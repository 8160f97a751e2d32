import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import os from 'node:os';
import { performance } from 'node:perf_hooks';
import { type FaultListener, reportFault } from './fault.js';
import type { Clock, Random, Uptime } from './ports.js';
import { type Alarm, MAX_DELAY, Timers } from './timers.js';
import { acceptSlices } from './transports/accept-slices.js';
import { collectYoung } from './transports/collect-young.js';

/**
 * Monotonic clock in milliseconds since process start. Changes to the system date do not affect it.
 * @internal
 */
export const systemClock: Clock = { now: () => performance.now() };

let run: string | undefined;

/** @internal */
export function systemUptime(): Uptime {
  run ??= readBootId();
  // Take the larger of two uptime sources, because each can be too low: `os.uptime` restarts with some containers, and
  // `process.hrtime` pauses while the machine sleeps.
  const ms = Math.max(os.uptime() * 1000, process.platform === 'linux' ? Number(process.hrtime.bigint()) / 1e6 : 0);
  return { ms, run };
}

function readBootId(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
  } catch {
    // Only Linux provides a boot ID.
    return '';
  }
}

/** @internal */
export const systemRandom: Random = {
  next: () => Math.random(),
  bytes: (length) => Uint8Array.from(randomBytes(length)),
};

/**
 * Allocates an uninitialized plain Uint8Array (not a Buffer). Zeroing the memory would take as long as filling it.
 * @internal
 */
export function allocate(bytes: number): Uint8Array {
  collectYoung(bytes);
  return new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer);
}

/** @internal */
export interface NodeAlarmOptions {
  /** Whether an active timer keeps the process alive. Default: true. */
  readonly ref?: boolean;
  /** The clock against which deadlines are measured. Default: `systemClock`. */
  readonly clock?: Clock;
  /** Called with any exception from a timer callback. If omitted, the exception is uncaught. */
  readonly onFault?: FaultListener | undefined;
}

/**
 * Drives any number of timers with a single `setTimeout` that calls `advance`. No timeout is pending while no timer is
 * active.
 * @internal
 */
export class NodeAlarm implements Alarm {
  readonly #advance: () => void;
  readonly #ref: boolean;
  readonly #clock: Clock;
  readonly #onFault: FaultListener | undefined;
  #timeout: NodeJS.Timeout | undefined;
  /**
   * Time at which the pending `setTimeout` fires. For a deadline beyond the maximum delay of `setTimeout`, this time is
   * earlier than the deadline.
   */
  #at = 0;

  constructor(advance: () => void, options: NodeAlarmOptions = {}) {
    this.#advance = advance;
    this.#ref = options.ref ?? true;
    this.#clock = options.clock ?? systemClock;
    this.#onFault = options.onFault;
  }

  set(deadline: number): void {
    if (this.#timeout !== undefined) {
      // Keep a pending timeout that fires before the new deadline. Waking up too early is cheaper than rescheduling the
      // timeout on every call.
      if (this.#at <= deadline) return;
      clearTimeout(this.#timeout);
    }
    const now = this.#clock.now();
    const delay = Math.min(MAX_DELAY, Math.max(1, Math.ceil(deadline - now)));
    this.#at = now + delay;
    this.#timeout = setTimeout(this.#onTimeout, delay);
    if (!this.#ref) this.#timeout.unref();
  }

  clear(): void {
    clearTimeout(this.#timeout);
    this.#timeout = undefined;
  }

  readonly #onTimeout = (): void => {
    // Timers drive most long work, so they wait for the listeners' time slice as for any other.
    if (acceptSlices.isActive) acceptSlices.defer(this.#fire);
    else this.#fire();
  };

  readonly #fire = (): void => {
    if (this.#timeout === undefined) return;
    this.clear();
    try {
      this.#advance();
    } catch (error) {
      reportFault(this.#onFault, error);
    }
  };
}

/**
 * Creates timers that run automatically on the system clock.
 * @internal
 */
export function createNodeTimers(options: Omit<NodeAlarmOptions, 'clock'> = {}): Timers {
  const timers: Timers = new Timers(systemClock, new NodeAlarm(() => timers.advance(), options));
  return timers;
}
