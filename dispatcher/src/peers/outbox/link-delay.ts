import { type Session, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { PROBE } from './overload-probe.js';

/** The `sequence` of the MARK that measures the delay. */
export const DELAY_MARK = PROBE - 1;
/** A MARK follows at least this many bytes and ms after the previous one. */
const MARK_BYTES = 32 * 1024;
const MARK_PAUSE = 100;
/** Time by which a MARK may exceed the shortest round trip, in ms. */
const TOLERANCE = 1000;

/**
 * Notices that a link is full before a whole receive window of late responses is on its way, which would hold up all
 * streams and calls that share the link.
 */
export class LinkDelay {
  private roundTrip = Number.POSITIVE_INFINITY;
  private sentAt = Number.NEGATIVE_INFINITY;
  private isAnswered = true;
  private markedBytes = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly session: Session,
    private readonly core: Core,
    /** The `sequence` of the marks. */
    private readonly mark = DELAY_MARK,
    /** Applies once the round trip is known, in ms. */
    private readonly tolerance = TOLERANCE,
  ) {}

  /** Omits the MARK with which a link that has carried nothing is measured. */
  postpone(): void {
    this.markedBytes = this.session.bytesOut;
  }

  /** Sends a MARK if one is due, and returns whether the last one is overdue. */
  check(): boolean {
    const { session, roundTrip } = this;
    const now = this.core.roughNow();
    if (!this.isAnswered)
      return now - this.sentAt > (Number.isFinite(roundTrip) ? roundTrip + this.tolerance : TOLERANCE);
    if (now - this.sentAt < MARK_PAUSE || session.bytesOut - this.markedBytes < MARK_BYTES) return false;
    this.isAnswered = false;
    this.sentAt = now;
    this.markedBytes = session.bytesOut;
    session.send({ type: Type.MARK, sequence: this.mark, generation: now % 2 ** 32 });
    return false;
  }

  answered(): void {
    this.isAnswered = true;
    this.roundTrip = Math.min(this.roundTrip, this.core.roughNow() - this.sentAt);
  }
}
