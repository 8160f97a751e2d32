import type { Clock, Log, Uptime } from '@trunkline/proto';
import { RecordReader, RecordWriter } from './storage/record-bytes.js';

/** The time is stored once in this interval, so a restart goes on at least so much later, ms. */
const STEP = 1000;
/** A shorter sleep of the machine is not noticed, as some systems tell their uptime in whole seconds, ms. */
const MIN_SLEEP = 5000;
/** It is told when a date was wrong by more than this, ms. */
const MIN_MISTAKE = 60_000;

export interface TimeSources {
  readonly clock: Clock;
  /** The system's date, ms since 1970. It may be wrong, and be set at any moment. */
  readonly date: () => number;
  readonly uptime?: (() => Uptime) | undefined;
  readonly log: Log;
}

/**
 * The time by which messages grow old, become due and expire, in ms; for a new store it begins with the date. It never goes back,
 * and setting the date does not move it. How long the dispatcher was off is told by the machine's uptime, and only where the
 * machine was off, too, by the date.
 */
export class QueueTime {
  /** The time is so much ahead of the clock. */
  private offset: number;
  /** The uptime is so much ahead of the clock, which stands still while the machine sleeps. */
  private asleep: number;
  /** When the time was stored last, and by how much the date was ahead of it then. */
  private storedTime = 0;
  private storedLead: number;
  /** What was added at the start because the date says so. */
  private believed = 0;

  constructor(private readonly sources: TimeSources) {
    const { clock, date } = sources;
    this.offset = date() - clock.now();
    this.storedLead = this.lead;
    this.asleep = this.ahead;
  }

  now(): number {
    return Math.floor(this.offset + this.sources.clock.now());
  }

  private get lead(): number {
    return Math.floor(this.sources.date()) - this.now();
  }

  private get ahead(): number {
    const { uptime, clock } = this.sources;
    return uptime === undefined ? 0 : uptime().ms - clock.now();
  }

  /** Goes on from the stored time. @throws TrunklineError STORE_DAMAGED */
  restore(record: Uint8Array): void {
    const { clock, date, uptime } = this.sources;
    const reader = new RecordReader(record);
    const time = reader.integer();
    // records of the first format have the time only, which was the date
    const then = reader.done ? time : reader.integer();
    const [ms, run] = reader.done ? [0, ''] : [reader.integer(), reader.text()];
    const up = uptime?.();
    const isSameRun = up !== undefined && run !== '' && up.run === run && up.ms >= ms;
    const passed = Math.max(STEP, isSameRun ? up.ms - ms : date() - then);
    this.believed = isSameRun ? 0 : passed;
    this.offset = time + passed - clock.now();
    this.storedLead = this.lead;
  }

  /** The date was set, or the machine slept, since the time was stored: what is stored would mislead a restart. */
  get isOutdated(): boolean {
    return Math.abs(this.lead - this.storedLead) >= STEP;
  }

  /** The record for a commit, if it is time to store it. */
  takeRecord(): Uint8Array | undefined {
    const time = this.now();
    if (time - this.storedTime < STEP && !this.isOutdated) return undefined;
    const { date, uptime } = this.sources;
    const { lead } = this;
    const mistake = Math.min(this.believed, this.storedLead - lead);
    if (mistake >= MIN_MISTAKE) {
      this.sources.log.warn(
        { ms: mistake },
        'the date was ahead at the start, so older messages count as older than they are',
      );
      this.believed = 0;
    }
    this.storedTime = time;
    this.storedLead = lead;
    const { ms = 0, run = '' } = uptime?.() ?? {};
    return new RecordWriter()
      .integer(time)
      .integer(Math.max(0, Math.floor(date())))
      .integer(Math.floor(ms))
      .text(run)
      .finish();
  }

  /** The record that was taken last was not stored. */
  notStored(): void {
    this.storedTime = 0;
  }

  /** Adds the time in which the machine slept since the last call. Returns whether it did. */
  addSleep(): boolean {
    const { ahead } = this;
    const slept = ahead - this.asleep;
    this.asleep = ahead;
    if (slept < MIN_SLEEP) return false;
    this.offset += slept;
    return true;
  }
}
