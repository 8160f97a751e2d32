import type { Clock, Log } from '@trunkline/proto';
import { Throttle } from '../access/throttle.js';
import { withoutLiterals } from '../filters/source.js';
import { hashOf } from './hash.js';

const DAY = 24 * 60 * 60 * 1000;
/** Maximum number of filters that cause a warning within a day, because clients choose their filters. */
const MAX_FILTERS = 50;
const MAX_LOGGED_LENGTH = 500;

/** Returns a function that logs a filter's warning, unless one that differs only in literals has caused it that day. */
export function filterWarnings(clock: Clock, log: Log): (filter: string, warning: string) => void {
  const throttle = new Throttle(clock, DAY, MAX_FILTERS);
  return (text, warning) => {
    const filter = withoutLiterals(text);
    if (!throttle.allows(String(hashOf(filter + warning)))) return;
    log.warn({ filter: filter.slice(0, MAX_LOGGED_LENGTH) }, warning);
    if (throttle.isFull)
      log.warn(
        { limit: MAX_FILTERS },
        'the limit of filter warnings in 24 hours is reached, so further ones are not logged',
      );
  };
}
