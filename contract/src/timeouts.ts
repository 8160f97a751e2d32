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

/** The default timeout of a plain provider's `stop`, which handlers outside a contract still get. */
const PLAIN_STOP_MS = 20_000;
/** Time for the dispatcher to report that the last call has ended. */
const STOP_MARGIN_MS = 1000;

/** The time within which every running call of these services ends, in milliseconds. */
export function stopTimeoutOf(services: Iterable<Service>): number {
  const deadlines = Array.from(services, ({ settings }) => milliseconds(settings.deadline) + STOP_MARGIN_MS);
  return Math.min(Math.max(PLAIN_STOP_MS, ...deadlines), MAX_TIMEOUT);
}
