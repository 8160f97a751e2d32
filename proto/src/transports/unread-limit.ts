import type { Settings } from './settings.js';

/** A peer without a session is disconnected if it sends again while more than this many bytes of replies are unread. */
export const MAX_UNREAD = 1024 * 1024;
/**
 * Maximum number of bytes buffered for an accepted peer over a long period. Flow control normally keeps the buffer much
 * smaller, but a peer can grant more credit than it reads.
 */
const MAX_UNSENT = 256 * 1024 * 1024;

export const UNREAD = 'the peer is not reading';

/** Detects a peer whose send buffer has stayed over the limit for too long. */
export class UnreadLimit {
  /** Time at which the send buffer first exceeded `MAX_UNSENT`, in milliseconds. */
  private fullSince: number | undefined = undefined;

  constructor(private readonly settings: Settings) {}

  /** Returns true if the peer should be disconnected. Call it with the size of the send buffer before each batch. */
  exceeded(waiting: number): boolean {
    if (waiting <= MAX_UNSENT) {
      this.fullSince = undefined;
      return false;
    }
    const now = performance.now();
    this.fullSince ??= now;
    // Allow a grace period, because a single large burst does not show that the peer has stopped reading.
    return now - this.fullSince > this.settings.unreadMs;
  }
}
