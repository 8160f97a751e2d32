import type { Settings } from './settings.js';

/** Reason for a connection attempt that did not reach the peer. */
export const NO_CONNECTION = 'no connection';

/**
 * Limit for the growth of a handshake timeout, in milliseconds. A client loses that time on a connection that will never
 * be answered, so together with the reconnect pause it bounds the recovery that guarantees.md states.
 * @commonLimit Wait of a Node.js client for the transport's handshake | Doubles with each timeout, up to {ms} | The
 * client reconnects.
 */
const MAX_HANDSHAKE_MS = 8000;

/**
 * The handshake timeout of an outgoing link. It doubles each time it expires, because a busy peer accepts connections
 * in order, and a client that gives up early starts again at the end of the backlog.
 */
export class HandshakeTimeout {
  ms: number;

  constructor(private readonly initialMs: number) {
    this.ms = initialMs;
  }

  expired(): void {
    this.extend(2 * this.ms);
  }

  extend(ms: number): void {
    this.ms = Math.max(this.ms, Math.min(ms, MAX_HANDSHAKE_MS));
  }

  reset(): void {
    this.ms = this.initialMs;
  }
}

type ReconnectPauses = Pick<Settings, 'reconnectMs' | 'reconnectMaxMs'>;

/** Returns the reconnect delay in milliseconds after `attempts` failures, using exponential backoff with jitter. */
export function reconnectPause(attempts: number, { reconnectMs, reconnectMaxMs }: ReconnectPauses): number {
  return spread(Math.min(reconnectMs * 2 ** Math.min(attempts, 20), reconnectMaxMs));
}

/** Adds ±25% jitter to a delay, so that many links do not reconnect at the same moment. */
export function spread(pauseMs: number): number {
  return pauseMs * (0.75 + Math.random() / 2);
}
