import type { Service } from './service.js';

const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
/** The longest delay of a timer. */
const MAX_TIMEOUT = 2 ** 31 - 1;
/** Time for the request and its answer to travel, so that the dispatcher's error arrives before the caller gives up. */
const MARGIN_MS = 5000;

/** Returns NaN for an invalid duration. */
export function milliseconds(duration: unknown): number {
  const [, count, unit = ''] = /^([1-9]\d*)(ms|[smhd])$/.exec(String(duration)) ?? [];
  return Number(count) * UNITS[unit]!;
}

const timeouts = new WeakMap<Service, number>();

/** The time within which the dispatcher answers or fails a call or command that has a provider, in milliseconds. */
export function timeoutOf(service: Service): number {
  let timeout = timeouts.get(service);
  if (timeout === undefined) {
    const { deadline, maxWait } = service.settings;
    const wait = maxWait === undefined ? 0 : milliseconds(maxWait);
    timeout = Math.min(wait + milliseconds(deadline) + MARGIN_MS, MAX_TIMEOUT);
    timeouts.set(service, timeout);
  }
  return timeout;
}
