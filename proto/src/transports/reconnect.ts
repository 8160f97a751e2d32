import type { Settings } from './settings.js';

/**
 * Reasons for a failed connection attempt. An unanswered handshake suggests a stopped process or a server of another
 * protocol.
 */
export const NO_CONNECTION = 'no connection';
export const UNANSWERED = 'handshake timed out';

type ReconnectPauses = Pick<Settings, 'reconnectMs' | 'reconnectMaxMs'>;

/** Returns the reconnect delay in milliseconds after `attempts` failures, using exponential backoff with jitter. */
export function reconnectPause(attempts: number, { reconnectMs, reconnectMaxMs }: ReconnectPauses): number {
  return spread(Math.min(reconnectMs * 2 ** Math.min(attempts, 20), reconnectMaxMs));
}

/** Adds ±25% jitter to a delay, so that many links do not reconnect at the same moment. */
export function spread(pauseMs: number): number {
  return pauseMs * (0.75 + Math.random() / 2);
}
