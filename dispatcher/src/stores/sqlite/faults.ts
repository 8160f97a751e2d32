import { TrunklineError } from '@trunkline/proto/errors';
import { StoreDamage } from '../../queues/storage/store.js';
import type { Fault } from './messages.js';

/** Result codes of SQLite that mean something to the store, or to who reads its log. */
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

/** The name of the result where SQLite failed, the code of the system's or Node's error otherwise. */
function codeOf(error: unknown): string {
  const { code = '', errcode } = (error ?? {}) as { code?: unknown; errcode?: unknown };
  if (typeof errcode !== 'number') return String(code);
  // the lowest byte is the general code, the rest says more
  return RESULTS.get(errcode) ?? RESULTS.get(errcode & 255) ?? `SQLite result ${errcode}`;
}

/** A page of the database is not what SQLite wrote there. */
export function isCorrupt(error: unknown): boolean {
  return codeOf(error).startsWith('SQLITE_CORRUPT') || codeOf(error) === 'SQLITE_NOTADB';
}

/** No room: on the device, in a quota or under a limit of file sizes (SQLite calls the latter two a failed write). */
export function isFull(error: unknown): boolean {
  const code = codeOf(error);
  return code === 'SQLITE_FULL' || code === 'SQLITE_IOERR_WRITE' || code === 'ENOSPC' || code === 'EDQUOT';
}

/** After a failed flush nobody knows what is on the device, and asking again would answer that all is well. */
export function isFlushFailure(error: unknown): boolean {
  return codeOf(error) === 'SQLITE_IOERR_FSYNC' || codeOf(error) === 'SQLITE_IOERR_DIR_FSYNC';
}

export function isLocked(error: unknown): boolean {
  return codeOf(error).startsWith('SQLITE_BUSY') || codeOf(error).startsWith('SQLITE_LOCKED');
}

/** What an error means to the caller of the store. `doing` begins the message. */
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
