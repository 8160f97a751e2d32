import { Fifo } from '@trunkline/proto/internal';

/** Number of bytes that may always be in transit. */
export const MIN_WINDOW = 64 * 1024;
/** Up to this many bytes in transit, the window needs no measurements. */
const NEGLIGIBLE = 48 * 1024;
/** What each transmission adds to its size, for packets, acknowledgements and its share of a session, in bytes. */
const OVERHEAD = 512;
/** Transmissions may take this multiple of the time that one takes alone, plus this many ms. */
const SLOWDOWN = 1.5;
const ALLOWANCE_MS = 250;
/**
 * A transmission is slow beyond this many ms plus the round trips of a handshake and of TCP's slow start. Once one has
 * been, a single round trip is allowed for.
 */
const SLOW_MS = 500;
const SLOW_ROUND_TRIPS = 8;
/** Shortest interval between two checks of the time that a transmission takes alone, as a multiple of that time. */
const RECHECK = 10;
/** A transmission that takes at most this many ms longer than the fastest has met no queue. */
const JITTER_MS = 50;
/** A long link counts as carrying this many bytes per ms, until it has proved slower. Growing the window there takes seconds. */
const ASSUMED_RATE = 8000;
/** Time without a slow transmission or a full window after which that assumption applies again, in ms. */
const CALM_MS = 10_000;
/** Arrivals within this many ms are counted together. */
const RESOLUTION_MS = 10;

/** What a `TransitWindow` remembers of one transmission. */
export interface Transit {
  readonly bytes: number;
  readonly startedAt: number;
  /** Whether the arrival must be reported. Otherwise the answer can end the transit, however late. */
  readonly isMeasured: boolean;
  /** Whether it is measured, and no other measured one was in transit at the start. */
  readonly wasFirst: boolean;
}

/**
 * Limits the bytes in transit to those that have lately arrived, in a time that is a little longer than one transmission.
 * On a thin link, one or two posts are then in transit, and complete. On a fast link, the window grows with every round trip.
 */
export class TransitWindow {
  /** Number of bytes in transit. */
  bytes = 0;
  private count = 0;
  /** The measured ones among them. The others may long since have arrived, and wait for a blocked queue. */
  private measured = 0;
  /** The shortest time of a transmission since one last had the window to itself, in ms. */
  private fastest: number | undefined = undefined;
  private aloneAt = Number.NEGATIVE_INFINITY;
  /** Whether `fastest` was measured alone, and no transmission has taken much longer since. */
  private isCalibrated = false;
  /** The time of the last transmission, in ms. */
  private latest = 0;
  /** While the window runs empty for a transmission alone, the bytes that were in transit before, and their time. */
  private check: { readonly bytes: number; readonly took: number } | undefined = undefined;
  private congestedAt = Number.NEGATIVE_INFINITY;
  private readonly arrivals = new Fifo<{ readonly at: number; bytes: number }>();
  private arrivedBytes = 0;

  /** @param link Has the shortest round trip in ms, if one has been measured. */
  constructor(private readonly link: { readonly roundTrip: number | undefined }) {}

  private isCongested(now: number): boolean {
    return now - this.congestedAt < CALM_MS;
  }

  private slow(now: number): number {
    return SLOW_MS + (this.isCongested(now) ? 1 : SLOW_ROUND_TRIPS) * (this.link.roundTrip ?? 0);
  }

  private get horizon(): number {
    return SLOWDOWN * (this.fastest ?? 0) + ALLOWANCE_MS;
  }

  /** Whether another transmission like those in transit fits. */
  hasRoom(now: number): boolean {
    const { fastest = 0, bytes, count } = this;
    if (this.measured === 0) return true;
    if (this.check !== undefined) return false;
    this.expire(now);
    const isCongested = this.isCongested(now);
    const assumed = isCongested ? 0 : ASSUMED_RATE * ((this.link.roundTrip ?? 0) - JITTER_MS);
    const fits = bytes + bytes / count <= Math.max(MIN_WINDOW, assumed, this.arrivedBytes);
    if (isCongested && !fits) this.congestedAt = now;
    // Only one transmission alone shows whether the others slow each other down, or the path has become longer.
    const isInDoubt = !this.isCalibrated && (fastest > this.slow(now) || (!fits && this.latest > this.horizon));
    if (isInDoubt && now - this.aloneAt > RECHECK * fastest) this.check = { bytes, took: this.latest };
    return fits && this.check === undefined;
  }

  private expire(now: number): void {
    const { arrivals } = this;
    const from = now - this.horizon;
    while (arrivals.size > 0 && arrivals.peek()!.at < from) this.arrivedBytes -= arrivals.shift()!.bytes;
  }

  begin(size: number, now: number, isAlwaysMeasured: boolean): Transit {
    const bytes = size + OVERHEAD;
    this.bytes += bytes;
    this.count++;
    const isMeasured = isAlwaysMeasured || this.bytes > NEGLIGIBLE || this.check !== undefined;
    const transit = { bytes, startedAt: now, isMeasured, wasFirst: isMeasured && this.measured === 0 };
    if (isMeasured) this.measured++;
    return transit;
  }

  /** Counts a transmission that has arrived. Call it before `end`. */
  measure({ bytes, startedAt, wasFirst }: Transit, now: number): void {
    const took = now - startedAt;
    this.latest = took;
    if (wasFirst && this.measured === 1) this.calibrate(bytes, took, now);
    else {
      const fastest = Math.min(took, this.fastest ?? took);
      this.fastest = fastest;
      this.isCalibrated &&= took <= this.horizon;
      // A link that carries several without a delay has room for many more. Slow ones arrive together, which is no high rate.
      const isUnhindered = took <= fastest + JITTER_MS && (this.isCalibrated || took <= this.slow(now));
      this.add(isUnhindered ? 2 * bytes : Math.floor(bytes * Math.min(1, this.horizon / took)), now);
    }
    if (took > this.slow(now)) this.congestedAt = now;
  }

  private calibrate(bytes: number, took: number, now: number): void {
    const { check } = this;
    this.check = undefined;
    this.fastest = took;
    this.aloneAt = now;
    this.isCalibrated = true;
    // If the others were no slower, the link had room for them, and for more.
    const hadRoom = check !== undefined && check.bytes > bytes && check.took <= took + JITTER_MS;
    this.add(hadRoom ? 2 * check.bytes : bytes, now);
  }

  private add(bytes: number, now: number): void {
    const { arrivals } = this;
    this.expire(now);
    const last = arrivals.size === 0 ? undefined : arrivals.at(arrivals.size - 1);
    if (last !== undefined && now - last.at < RESOLUTION_MS) last.bytes += bytes;
    else arrivals.push({ at: now, bytes });
    this.arrivedBytes += bytes;
  }

  end({ bytes, isMeasured }: Transit): void {
    this.bytes -= bytes;
    this.count--;
    if (isMeasured) this.measured--;
  }
}
