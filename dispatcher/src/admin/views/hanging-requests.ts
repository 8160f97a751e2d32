import type { Provider } from '../../providers/provider.js';
import { dateOf, paramsText } from '../query/column.js';
import type { Moment } from '../query/list.js';

/** At most so many of a provider are named. */
const MAX_NAMED = 10;

interface HangingRequest {
  readonly code: number;
  readonly params: string;
  /** When it was asked, milliseconds since 1970. */
  readonly since: number;
}

/** The requests that a provider has left without an answer for long, in the order in which that was noticed. */
export function hangingRequests({ pacer }: Provider, at: Moment): HangingRequest[] {
  const named: HangingRequest[] = [];
  for (const { stream, askedAt } of pacer.hanging) {
    if (named.length === MAX_NAMED) break;
    named.push({ code: stream.code, params: paramsText(stream.params), since: dateOf(askedAt, at) });
  }
  return named;
}
