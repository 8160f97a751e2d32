/* Formatting of numbers and names, shared by the admin API, the CLI and the console. */
import { failureCauses } from '../core/failure-causes.js';
import { counted, durationText, exactText } from '../core/words.js';

export { counted, durationText, exactText, listText } from '../core/words.js';

const thousands: readonly (readonly [size: number, name: string])[] = [
  [1e12, 'T'],
  [1e9, 'G'],
  [1e6, 'M'],
  [1e3, 'k'],
];

/** Formats a number in at most six characters, such as `9,999`, `12.3k` or `1.23M`, to keep column widths stable. */
export function compactText(value: number): string {
  // Rows from a node of an earlier minor version lack the fields that were added since.
  if (!Number.isFinite(value)) return '–';
  for (const [size, unit] of thousands) {
    if (value < 10_000 || value < size) continue;
    const scaled = value / size;
    return `${scaled.toFixed(scaled < 10 ? 2 : scaled < 100 ? 1 : 0)}${unit}`;
  }
  return exactText(value);
}

/** Formats a size with a binary unit, such as `3.9 MiB`. */
export function bytesText(bytes: number): string {
  const names = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let value = bytes;
  let unit = 0;
  for (; value >= 1000 && unit < names.length - 1; unit++) value /= 1024;
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${names[unit]}`;
}

/**
 * Formats the ratio of subscribers to upstream subscriptions, such as `11 : 1`. Returns `–` if there are no upstream
 * subscriptions.
 */
export function factorText(subscribers: number, upstreams: number): string {
  if (upstreams === 0) return '–';
  const factor = subscribers / upstreams;
  return `${factor >= 10 ? exactText(factor) : Number(factor.toFixed(1))} : 1`;
}

/**
 * Formats the sharing ratio of a service or dispatcher. A stream that has lost its provider still counts as one upstream
 * subscription, so that an outage does not improve the ratio.
 */
export function sharingText(row: Readonly<Record<'subscribers' | 'upstreams' | 'streams', number>>): string {
  return factorText(row.subscribers, row.upstreams === 0 ? 0 : Math.max(row.upstreams, row.streams));
}

/** Describes what the sharing ratio is computed from. */
export function sharingNote({ upstreams, streams }: Readonly<Record<'upstreams' | 'streams', number>>): string {
  return `${compactText(upstreams)}${streams > upstreams ? ` of ${compactText(streams)}` : ''} upstream`;
}

/**
 * Counts the calls that a service has saved: without sharing, each delivered response would have come from a provider.
 */
export const callsSaved = (delivered: number, received: number): number => Math.max(0, delivered - received);

/** Formats the virtual host that is shown in place of an AMQP queue's code. */
export const virtualHostText = (vhost: string): string => `vhost ${shortName(vhost)}`;

/** Maximum length of a name within a message, in characters. */
const MAX_NAME = 60;

/** Truncates a name to 60 characters for use in a message, without splitting a surrogate pair. */
export function shortName(name: string): string {
  if (name.length <= MAX_NAME) return name;
  return `${name.slice(0, MAX_NAME - 1).replace(/[\ud800-\udbff]$/, '')}…`;
}

/** Returns what is counted for each cause of failures, such as "publishes rejected". */
export function failureMeanings(): Record<string, string> {
  return Object.fromEntries(Object.entries(failureCauses).map(([name, { what }]) => [name, what[1]]));
}

/** Describes the idle consumers of a group, with one line for each reason. */
export function idleConsumerLines(members: readonly { readonly idle?: string }[]): string[] {
  const counts = new Map<string, number>();
  for (const { idle } of members) if (idle !== undefined) counts.set(idle, (counts.get(idle) ?? 0) + 1);
  return [...counts].map(([reason, count]) => `${counted(count, 'idle consumer')}: ${reason}`);
}

/** Describes the key of an ordered queue whose messages have waited longest. */
export function blockedKeyText(blocked: { key: string; sequence: number; blockedMs: number }): string {
  const { key, sequence, blockedMs } = blocked;
  return `key ${JSON.stringify(key)} blocked by message ${sequence} for ${durationText(blockedMs)}`;
}

/** Counts a group's backlog: the messages that are due and that no consumer has started. */
export function backlogOf(group: { waiting: number; delayed?: number; prefetched?: number }): number {
  const { waiting, delayed = 0, prefetched = 0 } = group;
  return waiting - delayed + prefetched;
}

/** The kinds of credentials that give a client a name. */
export const CREDENTIAL_KINDS = ['jwt', 'token', 'password', 'key', 'certificate'] as const;

/** Whether search input is a filter expression rather than plain text. */
export function isFilter(text: string): boolean {
  return /[=<>!]=|\w\s*[<>]\s*[-\w"'.]|&&|\|\||^\s*!|\w\(/.test(text);
}
