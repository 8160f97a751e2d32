/** Size from which a request is an upload, whose transfer may take long, in bytes. Entries shrink to twice that. */
export const UPLOAD_BYTES = 16 * 1024;
/**
 * The time that an entry should take on the link, in ms. After an append of more than a second, the writer would read the
 * entry back to prove that the log is still the same, which halves the throughput.
 */
const TARGET_MS = 400;
/** Longest pause between slow uploads that still counts as a busy link, in ms. */
const MAX_GAP_MS = 250;

const isSlow = (transfer: number): boolean => transfer > TARGET_MS / 2;

/** Derives the size of log entries from the time that uploads take on the link to NATS. */
export class UploadPace {
  /** The size that the link carries within the target time, in bytes. */
  entryBytes = Number.POSITIVE_INFINITY;
  /** The shortest time in which a small request has been answered, in ms. */
  private roundTrip = Number.POSITIVE_INFINITY;
  /** The present run of slow uploads, including one that is in progress. */
  private busySince = 0;
  private busyUntil = Number.NEGATIVE_INFINITY;
  /** The start of the upload in progress, and the end of the last slow one. */
  private beganAt: number | undefined = undefined;
  private slowAt = Number.NEGATIVE_INFINITY;

  /** Time since an upload was last slow, in ms. Unlike `busyFor`, it does not depend on the pauses between uploads. */
  sinceSlow(now: number): number {
    return this.beganAt !== undefined && isSlow(this.transferOf(now - this.beganAt)) ? 0 : now - this.slowAt;
  }

  private transferOf(took: number): number {
    return took - (Number.isFinite(this.roundTrip) ? this.roundTrip : 0);
  }

  /** Time for which uploads have kept the link busy, in ms, or 0. */
  busyFor(now: number): number {
    return now < this.busyUntil ? now - this.busySince : 0;
  }

  answered(took: number): void {
    this.roundTrip = Math.min(this.roundTrip, took);
  }

  /** Forgets the round trip, because the next server may be further away. */
  failed(): void {
    this.roundTrip = Number.POSITIVE_INFINITY;
  }

  begin(now: number): void {
    this.beganAt = now;
    if (now >= this.busyUntil) this.busySince = now;
    this.busyUntil = Number.POSITIVE_INFINITY;
  }

  end(bytes: number, took: number, now: number): void {
    const transfer = this.transferOf(took);
    const wasSlow = isSlow(transfer);
    this.beganAt = undefined;
    if (wasSlow) this.slowAt = now;
    const fitting = wasSlow ? Math.floor((bytes * TARGET_MS) / transfer) : Math.max(this.entryBytes, 2 * bytes);
    this.entryBytes = Math.max(2 * UPLOAD_BYTES, fitting);
    this.busyUntil = wasSlow ? now + MAX_GAP_MS : Number.NEGATIVE_INFINITY;
  }
}
