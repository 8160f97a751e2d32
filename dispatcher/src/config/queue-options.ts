import { TrunklineError } from '@trunkline/proto';
import type { QueueOptions } from '../queues/index.js';
import { buildQueueOptions } from './build.js';
import { backoffDefaults, deduplicationDefaults, maxMessageIds, queueOptionNames } from './input.js';
import { maxCode, maxDuration, maxQueueSize, maxSize, parseDuration, parseSize } from './units.js';

type Test = (value: unknown) => boolean;

const between = (min: number, max: number) => (value: unknown) =>
  typeof value === 'number' && value >= min && value <= max;
const integerBetween = (min: number, max: number) => (value: unknown) =>
  Number.isSafeInteger(value) && between(min, max)(value);
const duration = (min: number) => (value: unknown) => between(min, maxDuration)(parseDuration(value));
const size = (max: number) => (value: unknown) => (parseSize(value) ?? Number.NaN) <= max;

/** An object of options. Errors name an option by its path, which starts with `prefix`. */
class GivenOptions {
  readonly values: Readonly<Record<string, unknown>>;

  constructor(
    given: object,
    names: readonly string[],
    private readonly prefix = '',
  ) {
    for (const name of Object.keys(given)) {
      if (!names.includes(name))
        invalid(`unknown queue option ${prefix}${name}; valid options are ${names.join(', ')}`);
    }
    this.values = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  }

  check(name: string, valid: Test, what: string): void {
    if (this.values[name] !== undefined && !valid(this.values[name])) invalid(`${this.prefix}${name} must be ${what}`);
  }
}

/**
 * Validates queue options supplied at run time, in the format of the configuration file, and applies the defaults.
 * @throws TrunklineError PARAMS_INVALID
 * @internal
 */
export function readQueueOptions(given: unknown): QueueOptions {
  if (!isObject(given)) return invalid('options must be an object');
  const options = new GivenOptions(given, queueOptionNames);
  options.check('storage', (value) => value === 'disk' || value === 'memory', '"disk" or "memory"');
  options.check('full', (value) => value === 'refuse' || value === 'dropOldest', '"refuse" or "dropOldest"');
  for (const name of ['maxAge', 'retain', 'messageTtl', 'ackTimeout']) {
    options.check(name, duration(0), 'a duration such as "30s", or "0s"');
  }
  options.check('maxBytes', size(maxQueueSize), 'a size such as "64MiB"');
  options.check('maxMessage', size(maxSize), 'a size such as "64MiB"');
  options.check('maxMessages', integerBetween(1, 1_000_000_000), 'an integer from 1 to 1000000000');
  options.check('maxDeliveries', integerBetween(0, 1_000_000), 'an integer from 0 to 1000000');
  options.check('deadLetter', integerBetween(1, maxCode), 'a service code');
  options.check('retry', (value) => value === 'immediate' || isObject(value), '"immediate" or an object');
  options.check('deduplication', isObject, 'an object');
  const { retry, deduplication } = options.values;
  return buildQueueOptions({
    ...options.values,
    ...(isObject(retry) && { retry: readBackoff(retry) }),
    ...(isObject(deduplication) && { deduplication: readDeduplication(deduplication) }),
  });
}

function readDeduplication(given: object): object {
  const options = new GivenOptions(given, Object.keys(deduplicationDefaults), 'deduplication.');
  options.check('window', duration(1), 'a duration such as "10m", above zero');
  options.check('maxIds', integerBetween(1, maxMessageIds), `an integer from 1 to ${maxMessageIds}`);
  return options.values;
}

function readBackoff(given: object): object {
  const retry = new GivenOptions(given, Object.keys(backoffDefaults), 'retry.');
  retry.check('immediateRetries', integerBetween(0, 1_000_000), 'an integer from 0 to 1000000');
  retry.check('initialDelay', duration(1), 'a duration such as "100ms", above zero');
  retry.check('factor', between(1, 100), 'a number from 1 to 100');
  const initialDelay = retry.values.initialDelay ?? backoffDefaults.initialDelay;
  retry.check('maxDelay', duration(parseDuration(initialDelay)!), `a duration of at least ${String(initialDelay)}`);
  retry.check('jitter', between(0, 1), 'a number from 0 to 1');
  return retry.values;
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function invalid(message: string): never {
  throw new TrunklineError('PARAMS_INVALID', message);
}
