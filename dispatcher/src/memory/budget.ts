import { type Clock, type Flushable, type Flusher, type Log, Timer, type Timers } from '@trunkline/proto/internal';
import { Throttle } from '../access/throttle.js';
import { MIB } from '../options/units.js';
import { FAIR_SHARE, MemoryAccount, RetainedAccount, THAW_RETAINED_AT } from './accounts.js';
import { MemoryMeter, type MemoryProbe } from './meter.js';
import { PageArena } from './page-arena.js';
import { ReadCache } from './read-cache.js';
import { Rings } from './rings.js';

/**
 * Fraction of the memory limit above which caches are evicted and publishers are blocked. The rest is headroom for
 * garbage and for data that is already in transit.
 */
const HIGH_WATERMARK = 0.8;
/** Fractions of the memory limit for `streamLoad` at which a new stream needs room, and down to which it is made. */
const REFUSE_STREAMS_AT = 0.9;
const ADMIT_STREAMS_AT = 0.88;
/** Streams are ended at the limit only if they use more than this fraction of it. */
const STREAMS_SHARE = 1 / 4;
/**
 * Fraction of the memory limit that queued messages may always use, so that other uses cannot block publishers forever.
 */
const MIN_ALLOWANCE = 1 / 8;
/** The memory alarm clears when queued messages have dropped to this fraction of the size that raised it. */
const CLEAR_AT = 0.9;
/**
 * @commonLimit Published messages that are not yet stored | {share} of `memory.limit` | Posts get status 429, and other
 * publishers are disconnected.
 */
export const MAX_UNSTORED = 1 / 3;
/** The part of `MAX_UNSTORED` that blocked messages may use. The rest stays free for messages that can be stored. */
export const MAX_BLOCKED = 1 / 4;
/**
 * Maximum fraction of the memory limit for one published message, which is copied several times until it is stored.
 * @commonLimit Published message | {share} of `memory.limit` | `MESSAGE_TOO_LARGE`, or AMQP error 406
 */
const MAX_MESSAGE = 1 / 16;
/** Fraction of the memory limit by which short in-memory queues may grow during an alarm. */
const ALARM_RESERVE = 1 / 32;
/** Interval at which blocked publishers check their queues during an alarm, in milliseconds. */
const RECHECK_MS = 50;
/** The lowest `memory.limit` that a configuration can set. */
const MIN_LIMIT = 256 * MIB;
/** Maximum fraction of the memory limit for the read cache. */
const CACHE_SHARE = 1 / 8;
/** Pressure also ends after this time below the high watermark, because normal use may be above `CLEAR_AT`, in ms. */
const PRESSURE_HOLD = 20_000;
const TICK_MS = 1000;
/** Minimum time between two logged alarms, in milliseconds. */
const LOG_INTERVAL = 10_000;

/** The memory that another process uses, and its resident size, in bytes. */
export interface ProcessUsage {
  readonly used: number;
  readonly resident: number;
  /** The part of `used` that the process needs for its streams. Default: all of it. */
  readonly streams?: number;
}

/** A queue, as a destination of messages. */
export interface Destination {
  /** Whether messages of this size must wait, because storing them would add to the memory shortage. */
  lacksMemory(bytes: number): boolean;
}

/** Whether one of the queues has no memory for messages of this size. */
export const lackMemory = (queues: readonly Destination[], bytes: number): boolean =>
  queues.some((queue) => queue.lacksMemory(bytes));

/** The memory usage of the dispatcher, in bytes. */
export interface MemoryUsage {
  readonly limit: number;
  readonly used: number;
  /** Whether publishers are blocked. */
  readonly alarm: boolean;
  /** Number of times that the alarm was raised since startup. */
  readonly alarms: number;
  readonly accounts: Readonly<Record<AccountName, number>>;
}

export type AccountName =
  | 'queues'
  | 'publishing'
  | 'blocked'
  | 'cache'
  | 'incoming'
  | 'outboxes'
  | 'retained'
  | 'ids'
  | 'held'
  | 'params'
  | 'sources';

/**
 * Keeps the process within one memory limit. Under pressure, the budget first evicts the read cache, and then raises an
 * alarm that blocks publishes to in-memory queues with a backlog. Consumers and operators are never blocked, because they
 * release memory. Before it refuses or ends a stream, it shortens the rings.
 */
export class MemoryBudget implements Flushable {
  /** Messages in queues that have no disk storage. The body of a fanned-out message counts once. */
  readonly queues = new MemoryAccount(this);
  /** Published messages that a queue has accepted but not yet stored. */
  readonly publishing = new MemoryAccount(this);
  /** Messages received from publishers that are currently blocked. */
  readonly blocked = new MemoryAccount(this);
  /** AMQP messages that have only partly arrived, uncommitted transactions, and the bodies of HTTP requests. */
  readonly incoming = new MemoryAccount(this);
  /** Responses that wait for a subscriber's credit. A response counts once per subscriber, though its bytes are shared. */
  readonly outboxes = new MemoryAccount(this);
  /** Responses that streams retain for late subscribers. */
  readonly retained: RetainedAccount;
  /** Message IDs that queues remember to detect duplicates. */
  readonly ids = new MemoryAccount(this);
  /** The keys and held messages that the groups of ordered queues track. */
  readonly held = new MemoryAccount(this);
  /** The process that runs the built-in sources, which shares the container. */
  readonly sources = new MemoryAccount(this);
  /** Size of the params of all streams. It is only reported: a change must not start the checks that refuse or end streams. */
  paramsBytes = 0;
  /** The part of `sources` that streams use. */
  private sourceStreamBytes = 0;
  readonly cache = new ReadCache(new MemoryAccount(this));
  readonly pages: PageArena;
  limit = Number.POSITIVE_INFINITY;
  /** Whether publishers are blocked. */
  alarm = false;
  /** Number of times that the alarm was raised. */
  alarms = 0;
  /** The time at which the current alarm was raised, on the monotonic clock. */
  alarmSince = 0;
  /** Whether memory use is close to the limit even without the read cache. */
  underPressure = false;
  private lastHighAt = 0;
  /** Whether streams that retain responses must not be opened, because even the shortest rings leave no room. */
  refusesStreams = false;
  /** Called every second under pressure, to evict the caches of the sources. */
  onPressure: (() => void) | undefined = undefined;
  /** Called when streams have grown beyond the limit, with the size of the retained responses that must be released. */
  onExceeded: ((bytes: number) => void) | undefined = undefined;
  /** Called when `alarm` or `underPressure` has changed. */
  onChange: (() => void) | undefined = undefined;
  /** Returns the size of the delivery states and due times of queued messages, in bytes. */
  measureStates: (() => number) | undefined = undefined;
  /** Size that queued messages may reach before publishers are blocked, in bytes. */
  private allowance = Number.POSITIVE_INFINITY;
  /** Size that queued messages may reach during an alarm, in bytes. */
  private ceiling = Number.POSITIVE_INFINITY;
  /** Credit granted to publishers, which they can still send after the alarm is raised. */
  private reserved = 0;
  /** Bytes allocated and released since the last check of memory use, and the amount that triggers the next check. */
  private turnover = 0;
  private reviewAfter = Number.POSITIVE_INFINITY;
  private scheduled = false;
  private idle = true;
  private closed = false;
  private readonly meter: MemoryMeter;
  private readonly alarmLog: Throttle;
  private isLogged = false;
  private waiting: (() => void)[] = [];
  private readonly timer = new Timer({ onTimer: () => this.tick() });
  private readonly recheck = new Timer({ onTimer: () => this.notifyWaiting() });

  constructor(
    private readonly ports: { readonly clock: Clock; readonly timers: Timers; readonly flusher: Flusher },
    private readonly log: Log,
    private readonly probe?: MemoryProbe,
  ) {
    this.alarmLog = new Throttle(ports.clock, LOG_INTERVAL);
    this.retained = new RetainedAccount(this, new Rings(ports.clock, log));
    this.meter = new MemoryMeter(this, ports.clock);
    this.pages = new PageArena(this.queues, ports.timers);
  }

  /** Sets the limit in bytes. Undefined selects the default. */
  setLimit(limit = this.probe?.defaultLimit ?? Number.POSITIVE_INFINITY): void {
    if (limit === this.limit) return;
    this.limit = limit;
    this.cache.setCapacity(limit * CACHE_SHARE);
    this.schedule();
  }

  /**
   * Estimates what a lower limit would do to the streams at their present size.
   * @returns The bytes that rings and ended streams would give up, and whether new streams would be refused.
   */
  forecast(limit = this.probe?.defaultLimit ?? Number.POSITIVE_INFINITY): {
    shortened: number;
    ended: number;
    refuses: boolean;
  } {
    const isAtRisk = limit < this.limit && this.streamBytes > limit * FAIR_SHARE;
    // Far below its limit, the process has never measured its overhead.
    if (isAtRisk && this.probe !== undefined) this.meter.collect(this.probe);
    const { retained, sources, streamLoad, streamBytes } = this;
    const excess = Math.min(streamLoad - limit * REFUSE_STREAMS_AT, streamBytes - limit * FAIR_SHARE);
    if (!isAtRisk || excess <= 0) return { shortened: 0, ended: 0, refuses: false };
    const shortened = Math.min(excess, retained.rings.oldBytes);
    const kept = retained.bytes - shortened;
    const isExceeded = streamLoad - shortened > limit && streamBytes - shortened > limit * STREAMS_SHARE;
    const ended = isExceeded ? ((excess - shortened) * kept) / (kept + sources.bytes) : 0;
    return { shortened, ended, refuses: excess > shortened };
  }

  /** Returns a fraction of the limit in bytes, for bounds that reject messages and so must fit ordinary ones. */
  share(fraction: number): number {
    return Math.floor(Math.max(this.limit, MIN_LIMIT) * fraction);
  }

  /** Maximum size of a published message, in bytes. */
  get maxMessage(): number {
    return this.share(MAX_MESSAGE);
  }

  /** Whether operators should be told that memory is low. Unlike `underPressure`, this notices params on their own. */
  get isLow(): boolean {
    if (this.underPressure) return true;
    return this.paramsBytes > this.limit * STREAMS_SHARE && this.usage().used > this.limit * HIGH_WATERMARK;
  }

  /** Whether queues have used up their memory. Unlike `alarm`, which is updated periodically, this is always current. */
  get isFull(): boolean {
    return this.alarm || this.backlog > this.allowance;
  }

  /**
   * Whether an in-memory queue may grow to this size. During an alarm, a queue may hold half of the remaining reserve.
   * The reserve therefore never runs out, and a worker can always publish a small result to a queue that is consumed.
   */
  admits(queueBytes: number): boolean {
    return !this.isFull || queueBytes < (this.ceiling - this.backlog) / 2;
  }

  /** Whether senders that cannot be stopped in time have filled in-memory queues far beyond the alarm. */
  get isOverrun(): boolean {
    return this.backlog + this.blocked.bytes > this.ceiling + this.share(MAX_BLOCKED);
  }

  /** Calls `retry` once, asynchronously, when `admits` may have changed. */
  whenAvailable(retry: () => void): void {
    this.waiting.push(retry);
    if (this.alarm) this.scheduleRecheck();
    else this.schedule();
  }

  private scheduleRecheck(): void {
    if (this.waiting.length > 0 && !this.recheck.active && !this.closed)
      this.ports.timers.start(this.recheck, RECHECK_MS);
  }

  private notifyWaiting(): void {
    for (const retry of this.waiting.splice(0)) retry();
  }

  /** Resident size of this process and that of the sources, in bytes. */
  get resident(): number | undefined {
    return this.probe && this.meter.resident(this.probe);
  }

  reportSources({ used, resident, streams = used }: ProcessUsage): void {
    this.sourceStreamBytes = streams;
    this.meter.sourcesResident = resident;
    this.sources.add(used - this.sources.bytes);
  }

  /** Sets bytes aside for data that a publisher has been permitted to send. A negative number returns them. */
  reserve(bytes: number): void {
    this.reserved += bytes;
    this.schedule();
  }

  usage(): MemoryUsage {
    const { queues, publishing, blocked, cache, incoming, outboxes, retained, limit, alarm, alarms } = this;
    const accounts = {
      queues: queues.bytes,
      publishing: publishing.bytes,
      blocked: blocked.bytes,
      cache: cache.bytes,
      incoming: incoming.bytes,
      outboxes: outboxes.bytes,
      retained: retained.bytes,
      ids: this.ids.bytes,
      held: this.held.bytes,
      params: this.paramsBytes,
      sources: this.sources.bytes,
    };
    return {
      limit,
      used: Math.round(
        this.probe === undefined ? this.exact + this.estimated + this.paramsBytes : this.meter.used(this.probe),
      ),
      alarm,
      alarms,
      accounts,
    };
  }

  /** Schedules a check of memory use once enough bytes have been allocated or released. */
  changed(bytes: number): void {
    this.turnover += Math.abs(bytes);
    if (this.turnover > this.reviewAfter) this.schedule();
  }

  /**
   * Size of the messages that queues hold in memory. Messages from blocked publishers are excluded, or the alarm could
   * never clear.
   */
  private get backlog(): number {
    return this.queues.bytes + this.publishing.bytes;
  }

  /** Total size of the queued, blocked and cached messages and of the sources, which is known without a measurement. */
  get exact(): number {
    return this.backlog + this.blocked.bytes + this.cache.bytes + this.sources.bytes;
  }

  /**
   * The memory by which streams are refused or ended. It excludes the messages of queues: a backlog takes all the room
   * that it finds, and is bounded by blocking its publishers.
   */
  private get streamLoad(): number {
    return this.meter.overhead + this.retained.bytes + this.sources.bytes;
  }

  /** The part of `streamLoad` that streams use. */
  private get streamBytes(): number {
    return this.retained.bytes + this.sourceStreamBytes;
  }

  /** Estimated size of the remaining tracked buffers, some of which share their memory. */
  get estimated(): number {
    return this.incoming.bytes + this.outboxes.bytes + this.retained.bytes + this.ids.bytes + this.held.bytes;
  }

  /**
   * Schedules a check of memory use after the current event, so that cache eviction never interrupts the code that
   * allocates.
   */
  private schedule(): void {
    if (this.scheduled || this.closed) return;
    this.scheduled = true;
    this.ports.flusher.add(this);
  }

  flush(): void {
    this.scheduled = false;
    this.idle = false;
    this.review();
  }

  private review(): void {
    if (this.closed) return;
    const { limit, cache, meter } = this;
    const high = limit * HIGH_WATERMARK;
    if (meter.measure(this.probe)) this.checkStreams();
    cache.evict(this.exact + meter.other - high);
    this.allowance = Math.max(
      limit * MIN_ALLOWANCE,
      high - meter.other - this.sources.bytes - Math.min(this.reserved, limit * MAX_UNSTORED),
    );
    const alarm = this.backlog > this.allowance * (this.alarm ? CLEAR_AT : 1);
    const load = this.exact + meter.other - cache.bytes;
    const now = this.ports.clock.now();
    if (alarm || load > high) this.lastHighAt = now;
    const isHeld = this.underPressure && now < this.lastHighAt + PRESSURE_HOLD;
    const underPressure = load > high * (isHeld ? CLEAR_AT : 1);
    const hasChanged = alarm !== this.alarm || underPressure !== this.underPressure;
    if (alarm !== this.alarm) this.recordAlarm(alarm);
    if (!alarm || !this.alarm) this.ceiling = Math.max(this.allowance, this.backlog) + limit * ALARM_RESERVE;
    this.alarm = alarm;
    this.underPressure = underPressure;
    this.retained.review(load);
    this.reviewAdmission();
    this.turnover = 0;
    // During an alarm, check after every change, so that publishers are unblocked promptly.
    this.reviewAfter = alarm ? 0 : Math.min(4 * MIB, limit / 128);
    if (this.probe !== undefined && !this.idle && !this.timer.active) this.ports.timers.start(this.timer, TICK_MS);
    if (hasChanged) this.onChange?.();
    if (alarm) this.scheduleRecheck();
    else this.notifyWaiting();
  }

  private recordAlarm(alarm: boolean): void {
    const fields = { limit: this.limit, queued: this.backlog };
    if (alarm) {
      this.alarms++;
      this.alarmSince = this.ports.clock.now();
      // Rate-limit the log, because with a slow consumer the alarm is raised and cleared continually.
      this.isLogged = this.alarmLog.allows();
    }
    if (!this.isLogged) return;
    if (alarm) this.log.warn(fields, 'memory alarm raised: publishers are blocked until consumers catch up');
    else this.log.info(fields, 'memory alarm cleared');
  }

  /** Bytes that streams must release for `streamLoad` to fall to a fraction of the limit. They keep their fair share. */
  private excessOver(fraction: number): number {
    return Math.min(this.streamLoad - this.limit * fraction, this.streamBytes - this.limit * FAIR_SHARE);
  }

  /** Bytes that streams must release before another one can open. */
  private get shortfall(): number {
    return this.excessOver(this.refusesStreams ? ADMIT_STREAMS_AT : REFUSE_STREAMS_AT);
  }

  private reviewAdmission(): void {
    this.refusesStreams = this.shortfall > this.retained.rings.oldBytes;
  }

  /** Shortens the rings if that is needed and enough for a new stream that retains responses. Returns whether it may open. */
  makeRoomForStream(): boolean {
    const { shortfall } = this;
    if (this.refusesStreams) this.reviewAdmission();
    if (shortfall > 0 && shortfall <= this.retained.rings.oldBytes)
      this.shortenRings(this.excessOver(ADMIT_STREAMS_AT));
    return !this.refusesStreams;
  }

  private shortenRings(bytes: number): number {
    const released = this.retained.rings.shorten(bytes);
    if (released === 0) return 0;
    this.meter.release(released);
    this.schedule();
    return released;
  }

  private get isExceeded(): boolean {
    return this.streamLoad > this.limit && this.streamBytes > this.limit * STREAMS_SHARE;
  }

  /**
   * Streams that were admitted together, or whose values grow, can exceed the limit although new ones are refused. Runs
   * right after a collection, so that no passing peak ends a stream.
   */
  private checkStreams(): void {
    if (!this.isExceeded) return;
    const { limit, retained, sources } = this;
    const released = this.shortenRings(this.excessOver(THAW_RETAINED_AT));
    // The size of the released responses is an estimate, which must not end a stream.
    if (released > 0 && this.isExceeded) this.meter.collect(this.probe!);
    const excess = ((this.streamLoad - limit * THAW_RETAINED_AT) * retained.bytes) / (retained.bytes + sources.bytes);
    const bytes = Math.min(excess, retained.bytes - limit * FAIR_SHARE);
    if (bytes > 0 && this.isExceeded) this.onExceeded?.(bytes);
    retained.lowerCeiling();
  }

  /**
   * Collects garbage when the process is idle. V8 would not, so the memory of a purged queue would never be released.
   * When resident size is critical, also collects it and trims the allocator, whose free memory V8's heap cannot reuse.
   */
  private tick(): void {
    const wasIdle = this.idle;
    const { meter } = this;
    const probe = this.probe!;
    const isCritical = meter.isCritical(probe);
    if ((wasIdle && meter.isWorthCollecting(this.alarm)) || (isCritical && meter.hasSmallGarbage(probe))) {
      meter.collect(probe);
      this.checkStreams();
    }
    if (isCritical) meter.trim(probe);
    this.idle = true;
    this.review();
    if (this.underPressure) this.onPressure?.();
    if (!wasIdle || this.alarm || this.underPressure || isCritical) this.ports.timers.start(this.timer, TICK_MS);
  }

  close(): void {
    this.closed = true;
    this.waiting = [];
    this.pages.close();
    this.ports.timers.stop(this.timer);
    this.ports.timers.stop(this.recheck);
  }
}
