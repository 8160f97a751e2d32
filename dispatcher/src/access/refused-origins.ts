import type { Clock, Log } from '@trunkline/proto/internal';
import type { AuditTrail } from './audit.js';
import { Throttle } from './throttle.js';

/** Each value is logged at most once in this interval, in milliseconds, because a refused page retries continually. */
const LOG_INTERVAL_MS = 10_000;
/** Maximum number of different values that are logged in one interval. */
const MAX_LOGGED = 20;
/** Maximum length of a recorded header value. The client chooses the value. */
const MAX_VALUE = 256;

/** A request that was refused because of its Origin or Host header. */
export interface RefusedOrigin {
  readonly header: 'origin' | 'host';
  readonly value: string;
  /** The configuration setting that would allow the value. */
  readonly setting: string;
  /** IP address of the client. */
  readonly address: string;
}

/**
 * Writes refused origins and host names to the log and the audit log. A browser hides the reason for a failed WebSocket
 * handshake from the page, so only the dispatcher can report the reason.
 */
export class RefusedOrigins {
  private readonly warnings: Throttle;

  constructor(
    clock: Clock,
    private readonly log: Log,
    private readonly audit: AuditTrail,
  ) {
    this.warnings = new Throttle(clock, LOG_INTERVAL_MS, MAX_LOGGED);
  }

  note({ header, value: full, setting, address }: RefusedOrigin): void {
    const value = full.slice(0, MAX_VALUE);
    this.audit.note({ session: 0, name: '', role: '', address }, header, value, 'FORBIDDEN');
    if (!this.warnings.allows(`${setting} ${value}`)) return;
    this.log.warn({ [header]: value, address }, `${header} refused: to allow this ${header}, add it to "${setting}"`);
  }
}
