import type { Clock, Log, Uptime } from '@trunkline/proto/internal';
import { RecordReader, RecordWriter } from './storage/record-bytes.js';

/**
 * Minimum interval between saves of the queue clock (the clock for delays and TTLs), in ms. Stored messages can be this
 * much newer than the saved value.
 */
const STEP = 1000;
/** Largest error of a downtime that is measured by the system uptime, in ms. Linux reports it in steps of 10 ms. */
const UPTIME_ERROR = 12;
/** Tolerated error of a downtime that is measured by the date, after a reboot or on another machine, in ms. */
const DATE_ERROR = 10_000;
/** Shortest system suspend that is detected, in ms. Some systems report their uptime only in whole seconds. */
const MIN_SLEEP = 5000;
/** A warning is logged if the system date turns out to have been wrong by at least this much, in ms. */
const MIN_DATE_ERROR_MS = 60_000;

/** Maximum number of system clock adjustments that are remembered for computing publish times. */
const MAX_LEADS = 64;
/** Differences between two readings of the system date up to this size are rounding errors, in ms. */
const ROUNDING = 2;

export interface TimeSources {
  readonly clock: Clock;
  /** Returns the system date in ms since the Unix epoch. The date may be wrong and can jump at any time. */
  readonly date: () => number;
  readonly uptime?: (() => Uptime) | undefined;
  readonly log: Log;
}

/** Returns the time since the queue clock was saved, from the differences in system date and, if known, in uptime. */
function downtime(byDate: number, byUptime: number | undefined): number {
  if (byUptime === undefined) return byDate < 0 ? STEP : byDate;
  // The date is more precise, so the error does not grow with the number of restarts.
  return byDate >= 0 && Math.abs(byDate - byUptime) <= UPTIME_ERROR ? byDate : byUptime;
}

/**
 * The clock for message ages, delays and TTLs, in ms. Starts at the system date for a new store and ignores changes of
 * the date. Downtime is measured by the system uptime, or by the date after a reboot or on another machine. If that date
 * is behind, the clock can continue up to `STEP` before the time of the newest message.
 */
export class QueueTime {
  /** How far the restored clock may be behind the time that the previous process had reached, in ms. */
  maxLag = 0;
  /** Offset of the queue clock from the process's monotonic clock, in ms. */
  private offset: number;
  /** System uptime minus the monotonic clock, in ms. Grows while the machine is suspended. */
  private uptimeOffset: number;
  /**
   * Value of the queue clock when it was last saved. `storedLead` is how far the system date was ahead of the clock at
   * that moment.
   */
  private storedTime = 0;
  private storedLead: number;
  /** Downtime that was estimated from the system date at startup and added to the queue clock, in ms. */
  private assumedDowntime = 0;
  /** History of the offset between the system date and the queue's monotonic clock, oldest first. */
  private leads = [{ from: 0, lead: 0 }];

  constructor(private readonly sources: TimeSources) {
    const { clock, date } = sources;
    this.offset = date() - clock.now();
    this.storedLead = this.lead;
    this.uptimeOffset = this.currentUptimeOffset;
  }

  now(): number {
    return Math.floor(this.offset + this.sources.clock.now());
  }

  /** Converts a time on the queue clock to the system date at that moment. */
  dateOf(time: number): number {
    const { leads } = this;
    let index = leads.length - 1;
    while (index > 0 && leads[index]!.from > time) index--;
    return Math.max(0, time + leads[index]!.lead);
  }

  /**
   * Records a change of the offset between the system date and the queue's monotonic clock, if the change exceeds
   * `tolerance` ms.
   */
  noteDate(tolerance = STEP - 1): void {
    const { lead, leads } = this;
    if (Math.abs(lead - leads.at(-1)!.lead) <= tolerance) return;
    if (leads.push({ from: this.now(), lead }) > MAX_LEADS) leads.shift();
  }

  private get lead(): number {
    return Math.floor(this.sources.date()) - this.now();
  }

  private get currentUptimeOffset(): number {
    const { uptime, clock } = this.sources;
    return uptime === undefined ? 0 : uptime().ms - clock.now();
  }

  /**
   * Continues from the stored queue time.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  restore(record: Uint8Array): void {
    const { clock, date, uptime } = this.sources;
    const reader = new RecordReader(record);
    const time = reader.integer();
    // The oldest record format has no separate system date, because the queue clock was then equal to the date.
    const then = reader.done ? time : reader.integer();
    const [ms, run] = reader.done ? [0, ''] : [reader.integer(), reader.text()];
    const leads = [];
    while (!reader.done) {
      const from = reader.integer();
      const zigzag = reader.integer();
      leads.push({ from, lead: zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2 });
    }
    this.leads = leads.length > 0 ? leads : [{ from: 0, lead: then - time }];
    const up = uptime?.();
    const isSameRun = up !== undefined && run !== '' && up.run === run && up.ms >= ms;
    const passed = downtime(date() - then, isSameRun ? up.ms - ms : undefined);
    this.assumedDowntime = isSameRun ? 0 : passed;
    this.maxLag = isSameRun ? UPTIME_ERROR : DATE_ERROR;
    this.offset = time + passed - clock.now();
    this.storedLead = this.lead;
    this.noteDate(ROUNDING);
  }

  /**
   * Whether the saved queue clock must be rewritten because the system date was changed or the machine was suspended.
   */
  get isOutdated(): boolean {
    return Math.abs(this.lead - this.storedLead) >= STEP;
  }

  /** Returns the time record for the next commit, or undefined if no write is due. */
  takeRecord(): Uint8Array | undefined {
    const time = this.now();
    if (time - this.storedTime < STEP && !this.isOutdated) return undefined;
    const { date, uptime } = this.sources;
    const { lead } = this;
    const dateError = Math.min(this.assumedDowntime, this.storedLead - lead);
    if (dateError >= MIN_DATE_ERROR_MS) {
      this.sources.log.warn(
        { ms: dateError },
        'the system date was ahead at startup, so the age of older messages is overestimated',
      );
      this.assumedDowntime = 0;
    }
    this.storedTime = time;
    this.storedLead = lead;
    const { ms = 0, run = '' } = uptime?.() ?? {};
    this.noteDate();
    const writer = new RecordWriter()
      .integer(time)
      .integer(Math.max(0, Math.floor(date())))
      .integer(Math.floor(ms))
      .text(run);
    for (const { from, lead } of this.leads) writer.integer(from).integer(lead >= 0 ? 2 * lead : -2 * lead - 1);
    return writer.finish();
  }

  /** Forces a rewrite of the time record after a failed commit. */
  notStored(): void {
    this.storedTime = 0;
  }

  /** Adds any time that the machine was suspended since the last call. Returns true if the machine was suspended. */
  addSleep(): boolean {
    const ahead = this.currentUptimeOffset;
    const slept = ahead - this.uptimeOffset;
    this.uptimeOffset = ahead;
    if (slept < MIN_SLEEP) return false;
    this.offset += slept;
    return true;
  }
}
