import type { Settings } from './settings.js';

/**
 * Maximum number of reply bytes that a peer without a session may leave unread. Beyond this limit, the peer's next
 * message closes the connection.
 */
export const MAX_UNREAD = 1024 * 1024;
/**
 * Size limit of the send buffer of an incoming connection, in bytes. A peer is disconnected if its buffer stays above
 * the limit for too long. Flow control alone is not enough, because a peer can grant credit without reading.
 * @limit Data that a peer without CURVE has not read | {bytes} | The connection is closed if that lasts.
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
    // Disconnect only if the send buffer stays over the limit for a grace period, because one large burst can fill it
    // even while the peer is reading.
    return now - this.fullSince > this.settings.unreadMs;
  }
}
