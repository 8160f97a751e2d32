/*
 * Formatting of times and bytes for the console. Number formats shared with the CLI are in the dispatcher's words.ts.
 */

import { bytesText, compactText, durationText } from '@trunkline/dispatcher/internal/words';

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });
const day = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit' });

/** Formats a timestamp as a time of day, including the date if the timestamp is more than 12 hours away. */
export function moment(date: number): string {
  return Math.abs(Date.now() - date) < 12 * 3_600_000 ? clock.format(date) : day.format(date);
}

const minute = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });

/** Formats a tick of a time axis. Seconds are shown only if the ticks are less than a minute apart. */
export const tick = (date: number, apartMs: number): string => (apartMs < 60_000 ? clock : minute).format(date);

/** Formats a figure, with decimals if it is small. */
const number = (value: number) => (value < 10 ? String(Number(value.toFixed(2))) : compactText(value));

/** Formats a value with its unit. */
export const units = {
  count: number,
  rate: (value: number) => `${number(value)}/s`,
  bytes: (value: number) => bytesText(value),
  percent: (value: number) => `${value < 10 ? Number(value.toFixed(1)) : Math.round(value)} %`,
  ms: (value: number) => {
    if (value < 1000) return `${Math.round(value)} ms`;
    return value < 120_000 ? `${Number((value / 1000).toFixed(1))} s` : durationText(value);
  },
};
export type Unit = keyof typeof units;

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}
