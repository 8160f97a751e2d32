import { MAX_DELAY } from '@trunkline/proto/internal';

export const MIB = 1024 * 1024;

/** Maximum duration, in milliseconds (24.8 days). Node.js timers fire immediately if given a longer delay. */
export const maxDuration: number = MAX_DELAY;
/** Maximum value of a size setting, in bytes. Buffers and the message length field have about the same limit. */
export const maxSize = 2 ** 31 - 1;
/**
 * Maximum `maxBytes` of a queue. A queue consists of many buffers and may live on disk, so `maxSize` does not apply.
 */
export const maxQueueSize = Number.MAX_SAFE_INTEGER;
export const maxCode = 0xffff_ffff;

/** A size, as a number of bytes or a string with a unit: `65536` or `"64KiB"`. */
export type SizeInput = number | string;

const durationUnits: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const sizeUnits: Readonly<Record<string, number>> = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 };

/** Regular expressions shared by the parsers and the JSON Schema. Only `durationOrZero` allows zero. */
export const patterns = {
  duration: '^[1-9][0-9]{0,9}(ms|s|m|h|d)$',
  durationOrZero: '^(0|[1-9][0-9]{0,9})(ms|s|m|h|d)$',
  size: '^[1-9][0-9]{0,9}(B|KiB|MiB|GiB)$',
  codeRange: '^[1-9][0-9]{0,9}-[1-9][0-9]{0,9}$',
  messageType: '^(12[89]|1[3-9][0-9]|2[0-4][0-9]|25[0-5])$',
  hostAndPort: '^(\\*|\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9._-]+):[0-9]{1,5}$',
  hostName: '^(\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?$',
  origin: '^https?://(\\[[0-9A-Fa-f:.]+\\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?$',
  basePath: '^(/|(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+/?)$',
  nodeName: '^[A-Za-z0-9_-]{1,32}$',
  natsAddress: '^(nats|tls)://[^\\s/?#]+$',
  moduleName: '^[A-Za-z][A-Za-z0-9_.-]{0,63}$',
} as const;

const durationPattern = new RegExp(patterns.durationOrZero);
const sizePattern = new RegExp(patterns.size);
const rangePattern = new RegExp(patterns.codeRange);

/** Parses a duration such as `"5s"` to milliseconds, without checking limits. Returns undefined for invalid input. */
export function parseDuration(value: unknown): number | undefined {
  return typeof value === 'string' ? withUnit(value, durationPattern, durationUnits) : undefined;
}

/**
 * Parses a size such as `"64KiB"` or `65536` to bytes, without checking limits. Returns undefined for invalid input.
 */
export function parseSize(value: unknown): number | undefined {
  if (typeof value === 'number') return Number.isSafeInteger(value) && value > 0 ? value : undefined;
  return typeof value === 'string' ? withUnit(value, sizePattern, sizeUnits) : undefined;
}

function withUnit(text: string, pattern: RegExp, units: Readonly<Record<string, number>>): number | undefined {
  if (!pattern.test(text)) return undefined;
  const unit = text.replace(/^[0-9]+/, '');
  return Number.parseInt(text, 10) * (units[unit] ?? Number.NaN);
}

export interface CodeRange {
  readonly from: number;
  readonly to: number;
}

/**
 * Parses a service code (`1001`) or code range (`"5000-5999"`). Returns undefined for invalid input. Does not check
 * whether the range is empty or exceeds the maximum code.
 */
export function parseCode(value: unknown): CodeRange | undefined {
  if (typeof value === 'number') return Number.isInteger(value) && value >= 1 ? { from: value, to: value } : undefined;
  if (typeof value !== 'string' || !rangePattern.test(value)) return undefined;
  const [from, to] = value.split('-').map(Number) as [number, number];
  return { from, to };
}

/** Says what to write in place of a code that is a string, where only a number is allowed. */
export const singleCode = (given: string): string =>
  /^\d+$/.test(given)
    ? `a number as the code: write ${Number(given)} without quotes`
    : 'a single service code, not a range';
