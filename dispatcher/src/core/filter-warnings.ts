import type { Clock, Log } from '@trunkline/proto/internal';
import { Throttle } from '../access/throttle.js';
import { unbound } from '../filters/claims-template.js';
import { STRING_AS_NUMBER } from '../filters/pitfalls.js';
import { withoutLiterals } from '../filters/source.js';
import { hashOf } from './hash.js';

const DAY = 24 * 60 * 60 * 1000;
/**
 * Maximum number of filters that cause a warning within a day, because clients choose their filters.
 * @limit Filters that cause a warning | {count} in {ms DAY} | The log says so, and further filters cause none.
 */
const MAX_FILTERS = 50;
const MAX_LOGGED_LENGTH = 500;
const CLAIM_REMEDY =
  '; if one of them is a claim, issue it with the other type, or write string(claims.NAME) or int(claims.NAME)';

/** Returns a function that logs a filter's warning, unless one that differs only in literals has caused it that day. */
export function filterWarnings(clock: Clock, log: Log): (filter: string, warning: string) => void {
  const throttle = new Throttle(clock, DAY, MAX_FILTERS);
  return (text, warning) => {
    const written = unbound(text);
    const filter = withoutLiterals(written);
    if (!throttle.allows(String(hashOf(filter + warning)))) return;
    const remedy = written !== text && warning === STRING_AS_NUMBER ? CLAIM_REMEDY : '';
    log.warn({ filter: filter.slice(0, MAX_LOGGED_LENGTH) }, warning + remedy);
    if (throttle.isFull)
      log.warn(
        { limit: MAX_FILTERS },
        'the limit of filter warnings in 24 hours is reached, so further ones are not logged',
      );
  };
}
