import { TrunklineError } from './errors.js';
import type { Clock } from './ports.js';

/**
 * Maximum timer delay in milliseconds: 2^31-1, just under 25 days.
 * @internal
 * @limit Delay of a timer, such as a return handler's `lane.hold` | {count} ms | The delay is shortened.
 */
export const MAX_DELAY = 2147483647;

/**
 * Receives timer callbacks. `onTimer` may start and stop any timer.
 * @internal
 */
export interface TimerOwner {
  onTimer(timer: Timer): void;
}

/**
 * A reusable timer that can be started and stopped without allocation. While active, it belongs to one `Timers`
 * instance. The owner can use `kind` to distinguish its timers.
 * @internal
 */
export class Timer {
  readonly owner: TimerOwner;
  readonly kind: number;
  /** Deadline in whole milliseconds of the clock. An inactive timer keeps its last deadline. */
  deadline = 0;
  /**
   * Next timer in the circular list of a timing wheel slot. An inactive timer points to itself.
   * @internal
   */
  next: Timer = this;
  /** @internal */
  previous: Timer = this;

  constructor(owner: TimerOwner, kind = 0) {
    this.owner = owner;
    this.kind = kind;
  }

  get active(): boolean {
    return this.next !== this;
  }
}

/**
 * Wakes a timing wheel at its next deadline by calling `advance`. The call need not be punctual: after an early call,
 * the wheel sets the alarm again.
 * @internal
 */
export interface Alarm {
  set(deadline: number): void;
  clear(): void;
}

/*
 * A hierarchical timing wheel with 1 ms ticks, counted from its creation. A tick is treated as eleven 5-bit digits. A
 * timer's level is the highest digit in which its tick differs from the cursor, and its slot is the value of that
 * digit. As a result, timers of one tick share a slot in start order, the lowest occupied slot of the lowest occupied
 * level holds the earliest timer, and the wheel never wraps.
 * Ticks are stored as two halves of 30 and 23 bits, because bitwise operators work on 32 bits.
 */
const DIGIT_BITS = 5;
const SLOTS = 1 << DIGIT_BITS;
const HALF_LEVELS = 6;
const HALF = 2 ** (HALF_LEVELS * DIGIT_BITS);
const LEVELS = 11;
/**
 * Index of an extra slot of the timing wheel. It holds timers that a callback starts during `advance` and that are due
 * immediately.
 */
const FRESH = LEVELS * SLOTS;

const noOwner: TimerOwner = { onTimer() {} };

/**
 * A timing wheel that starts and stops timers in constant time.
 * @internal
 */
export class Timers {
  readonly #clock: Clock;
  #alarm: Alarm | undefined;
  /** Clock value of tick 0. */
  readonly #origin: number;
  /** Sentinel node of each slot's circular list. A sentinel's `kind` is its slot index. */
  readonly #heads: Timer[] = [];
  /** Bitmap of the non-empty slots on each level. */
  readonly #occupied = new Int32Array(LEVELS + 1);
  /**
   * For each slot of the timing wheel, the tick at which its earliest timer is due. If that timer was stopped, the
   * value is only a lower bound.
   */
  readonly #earliest = new Float64Array(FRESH + 1);
  /** Low 30 bits of the cursor, which is the current tick of the timing wheel. All earlier timers have fired. */
  #cursorLow = 0;
  #cursorHigh = 0;
  #size = 0;
  #alarmAt = Number.POSITIVE_INFINITY;
  /** The tick up to which `advance` is firing timers, or -1 outside `advance`. */
  #target = -1;

  constructor(clock: Clock, alarm?: Alarm) {
    this.#clock = clock;
    this.#alarm = alarm;
    this.#origin = Math.floor(clock.now());
    for (let index = 0; index <= FRESH; index++) this.#heads.push(new Timer(noOwner, index));
  }

  /** Number of active timers. */
  get size(): number {
    return this.#size;
  }

  /**
   * Starts or restarts a timer. Timers fire in deadline order, and in start order for equal deadlines. They never fire
   * early, because deadlines are rounded up to whole milliseconds. A delay of 0 fires at the next `advance`.
   * @param delay Milliseconds, 0..MAX_DELAY.
   * @throws TrunklineError OPTION_INVALID, leaving the timer unchanged.
   */
  start(timer: Timer, delay: number): void {
    if (!Number.isFinite(delay) || delay < 0 || delay > MAX_DELAY)
      throw new TrunklineError('OPTION_INVALID', `a delay must be 0..${MAX_DELAY} ms, not ${delay}`);
    if (timer.active) this.#unlink(timer);
    else this.#size++;
    const now = this.#clock.now() - this.#origin;
    const passed = Math.max(this.#cursorHigh * HALF + this.#cursorLow, this.#target);
    const tick = Math.max(passed, delay === 0 ? Math.floor(now) : Math.ceil(now + delay));
    timer.deadline = this.#origin + tick;
    if (tick <= this.#target) this.#append(timer, FRESH, tick);
    else this.#append(timer, this.#slotOf(tick), tick);
    if (this.#target < 0 && timer.deadline < this.#alarmAt) {
      this.#alarmAt = timer.deadline;
      this.#alarm?.set(timer.deadline);
    }
  }

  /** Stops a timer. Does nothing if the timer is inactive. */
  stop(timer: Timer): void {
    if (!timer.active) return;
    this.#unlink(timer);
    this.#size--;
    if (this.#size === 0 && this.#target < 0) this.#arm();
  }

  /** Disconnects the wheel from its alarm for good. No timer fires automatically or keeps the process alive afterwards. */
  close(): void {
    this.#alarm?.clear();
    this.#alarm = undefined;
  }

  /**
   * Fires all due timers. A timer started during this call fires in a later call. A nested call from a callback does
   * nothing.
   * @throws The exception of a callback (an AggregateError for several), after all other timers have fired.
   */
  advance(): void {
    if (this.#target >= 0) return;
    const cursor = this.#cursorHigh * HALF + this.#cursorLow;
    const target = Math.max(cursor, Math.floor(this.#clock.now() - this.#origin));
    const errors: unknown[] = [];
    this.#target = target;
    for (let tick = this.#nextTick(); tick <= target; tick = this.#nextTick()) {
      this.#moveTo(tick);
      this.#fire(this.#heads[this.#cursorLow & (SLOTS - 1)]!, errors);
    }
    this.#moveTo(target);
    this.#target = -1;
    this.#replace(FRESH);
    this.#arm();
    if (errors.length === 1) throw errors[0];
    if (errors.length > 1) throw new AggregateError(errors, `${errors.length} timer callbacks failed`);
  }

  /**
   * Returns the clock time at which `advance` should run next, or undefined if no timer is active. The result is the
   * earliest deadline, or an earlier time if the earliest timer has been stopped.
   */
  nextDeadline(): number | undefined {
    if (this.#size === 0) return undefined;
    const tick = this.#nextTick();
    return this.#origin + (this.#occupied[LEVELS] === 0 ? tick : Math.min(tick, this.#earliest[FRESH]!));
  }

  #arm(): void {
    const next = this.nextDeadline();
    if (next !== undefined) this.#alarm?.set(next);
    else if (this.#alarmAt !== Number.POSITIVE_INFINITY) this.#alarm?.clear();
    this.#alarmAt = next ?? Number.POSITIVE_INFINITY;
  }

  #fire(head: Timer, errors: unknown[]): void {
    while (head.next !== head) {
      const timer = head.next;
      this.#unlink(timer);
      this.#size--;
      try {
        timer.owner.onTimer(timer);
      } catch (error) {
        errors.push(error);
      }
    }
  }

  #nextTick(): number {
    for (let level = 0; level < LEVELS; level++) {
      const bits = this.#occupied[level]!;
      if (bits !== 0) return this.#earliest[level * SLOTS + 31 - Math.clz32(bits & -bits)]!;
    }
    return Number.POSITIVE_INFINITY;
  }

  /**
   * Advances the timing wheel to `tick` and redistributes the timers of that tick's slot to lower levels. No timer may
   * be due before `tick`.
   */
  #moveTo(tick: number): void {
    const entered = this.#slotOf(tick);
    this.#cursorHigh = Math.floor(tick / HALF);
    this.#cursorLow = tick - this.#cursorHigh * HALF;
    if (entered >= SLOTS) this.#replace(entered);
  }

  #replace(index: number): void {
    const head = this.#heads[index]!;
    while (head.next !== head) {
      const timer = head.next;
      const tick = timer.deadline - this.#origin;
      this.#unlink(timer);
      this.#append(timer, this.#slotOf(tick), tick);
    }
  }

  #slotOf(tick: number): number {
    const high = Math.floor(tick / HALF);
    let half = tick - high * HALF;
    let differing = half ^ this.#cursorLow;
    let below = 0;
    if (high !== this.#cursorHigh) {
      half = high;
      differing = high ^ this.#cursorHigh;
      below = HALF_LEVELS;
    }
    const level = differing === 0 ? 0 : ((31 - Math.clz32(differing)) / DIGIT_BITS) | 0;
    return (below + level) * SLOTS + ((half >>> (level * DIGIT_BITS)) & (SLOTS - 1));
  }

  #append(timer: Timer, index: number, tick: number): void {
    const head = this.#heads[index]!;
    if (head.next === head) {
      this.#occupied[index >>> DIGIT_BITS]! |= 1 << (index & (SLOTS - 1));
      this.#earliest[index] = tick;
    } else if (tick < this.#earliest[index]!) {
      this.#earliest[index] = tick;
    }
    timer.previous = head.previous;
    timer.next = head;
    head.previous.next = timer;
    head.previous = timer;
  }

  #unlink(timer: Timer): void {
    const { next, previous } = timer;
    previous.next = next;
    next.previous = previous;
    timer.next = timer;
    timer.previous = timer;
    // If both neighbours of the removed timer are the list head, the slot is now empty.
    if (next === previous) this.#occupied[next.kind >>> DIGIT_BITS]! &= ~(1 << (next.kind & (SLOTS - 1)));
  }
}
