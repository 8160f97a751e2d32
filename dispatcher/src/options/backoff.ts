import { section } from './containers.js';
import { asDictionary } from './json.js';
import type { Out } from './option.js';
import { parseDuration } from './units.js';
import { duration, integer, number } from './values.js';

export const BACKOFF_TITLE = 'an object with immediateRetries, initialDelay, factor, maxDelay and jitter';

/** Exponential backoff. If only one of the two delays is set, the default of the other gives way to it. */
export const backoff = (initialDelay: string, maxDelay: string) =>
  section('Exponential backoff.', {
    immediateRetries: integer(0, 1_000_000, 'Number of retries that have no delay.').default(0),
    initialDelay: duration('Delay before the first delayed retry.').default(initialDelay),
    factor: number(1, 100, 'Factor by which each further delay grows.').default(2),
    maxDelay: duration('Longest delay. Must not be less than `initialDelay`.').default(maxDelay),
    jitter: number(0, 1, 'Fraction by which the delays of different messages or streams vary.').default(0.2),
  })
    .orDefaults()
    .convert((value): typeof value =>
      value.maxDelay === parseDuration(maxDelay)
        ? { ...value, maxDelay: Math.max(value.initialDelay, value.maxDelay) }
        : { ...value, initialDelay: Math.min(value.initialDelay, value.maxDelay) },
    )
    .checking((given, at, report) => {
      const { maxDelay: longest, initialDelay: first } = asDictionary(given);
      if ((parseDuration(longest) ?? Number.NaN) < (parseDuration(first) ?? Number.NaN)) {
        report([...at, 'maxDelay'], `must not be less than initialDelay, which is ${String(first)}`);
      }
    });

/** Exponential backoff. Delays are in ms. */
export type Backoff = Out<ReturnType<typeof backoff>>;
