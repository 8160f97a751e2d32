import { TrunklineError } from '@trunkline/proto/errors';
import { StoreDamage } from '../../queues/storage/store.js';
import type { Fault } from './messages.js';

/** Names of the SQLite result codes that the store handles or includes in log messages. */
const RESULTS = new Map([
  [5, 'SQLITE_BUSY'],
  [6, 'SQLITE_LOCKED'],
  [8, 'SQLITE_READONLY'],
  [10, 'SQLITE_IOERR'],
  [11, 'SQLITE_CORRUPT'],
  [13, 'SQLITE_FULL'],
  [14, 'SQLITE_CANTOPEN'],
  [15, 'SQLITE_PROTOCOL'],
  [26, 'SQLITE_NOTADB'],
  [266, 'SQLITE_IOERR_READ'],
  [522, 'SQLITE_IOERR_SHORT_READ'],
  [778, 'SQLITE_IOERR_WRITE'],
  [1034, 'SQLITE_IOERR_FSYNC'],
  [1290, 'SQLITE_IOERR_DIR_FSYNC'],
  [1546, 'SQLITE_IOERR_TRUNCATE'],
  [3850, 'SQLITE_IOERR_LOCK'],
]);

/** Returns the SQLite result name of an error, or the error code of a system or Node.js error. */
function codeOf(error: unknown): string {
  const { code = '', errcode } = (error ?? {}) as Record<string, unknown>;
  if (typeof errcode !== 'number') return String(code);
  // The lowest byte of an extended result code is the primary result code.
  return RESULTS.get(errcode) ?? RESULTS.get(errcode & 255) ?? `SQLite result ${errcode}`;
}

/** Whether an error indicates a corrupt database page. */
export function isCorrupt(error: unknown): boolean {
  return codeOf(error).startsWith('SQLITE_CORRUPT') || codeOf(error) === 'SQLITE_NOTADB';
}

/**
 * Whether an error indicates a full disk, an exceeded quota or a file size limit. SQLite reports the last two as write
 * errors.
 */
export function isFull(error: unknown): boolean {
  const code = codeOf(error);
  return code === 'SQLITE_FULL' || code === 'SQLITE_IOERR_WRITE' || code === 'ENOSPC' || code === 'EDQUOT';
}

/**
 * Whether an error is a failed fsync. The state of the disk is then unknown, and a retried fsync could falsely succeed.
 */
export function isFlushFailure(error: unknown): boolean {
  return codeOf(error) === 'SQLITE_IOERR_FSYNC' || codeOf(error) === 'SQLITE_IOERR_DIR_FSYNC';
}

export function isLocked(error: unknown): boolean {
  return codeOf(error).startsWith('SQLITE_BUSY') || codeOf(error).startsWith('SQLITE_LOCKED');
}

/**
 * Converts an error to a form that can be sent to the main thread.
 * @param doing Description of the failed operation, which starts the error message.
 */
export function faultOf(error: unknown, doing: string): Fault {
  if (error instanceof StoreDamage) return { code: error.code, message: error.message, damage: error.damage };
  if (error instanceof TrunklineError) return { code: error.code, message: error.message };
  const text = error instanceof Error ? error.message : String(error);
  const code = codeOf(error);
  const message = `${doing}: ${text}${code === '' || text.includes(code) ? '' : ` (${code})`}`;
  if (isFull(error)) return { code: 'STORE_FULL', message };
  if (isLocked(error)) return { code: 'STORE_LOCKED', message };
  return { code: 'STORE_FAILED', message };
}

export function errorOf({ code, message, damage }: Fault): TrunklineError {
  if (damage !== undefined) return new StoreDamage(damage);
  return new TrunklineError(code, message, { retryable: code === 'STORE_FULL' });
}
