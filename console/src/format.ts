/*
 * Formatting of times and bytes for the console. Number formats shared with the CLI are in the dispatcher's words.ts.
 */

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });
const day = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit' });

/** Formats a timestamp as a time of day, including the date if the timestamp is more than 12 hours away. */
export function moment(date: number): string {
  return Math.abs(Date.now() - date) < 12 * 3_600_000 ? clock.format(date) : day.format(date);
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}
