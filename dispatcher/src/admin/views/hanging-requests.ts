import { dateOf, type Moment } from '../../core/columns.js';
import type { Provider } from '../../providers/provider.js';
import { streamOf } from '../../streams/status/upstream-events.js';
import { shownParams } from './shown-params.js';

/** Maximum number of long-unanswered requests listed per provider. */
const MAX_NAMED = 10;

export interface HangingRequest {
  readonly code: number;
  readonly params: string;
  /** Time the request was sent, as Unix time in milliseconds. */
  readonly since: number;
}

/** Lists the requests that a provider has not answered for a long time, in order of detection. */
export function hangingRequests({ pacer }: Provider, at: Moment): HangingRequest[] {
  const named: HangingRequest[] = [];
  for (const upstream of pacer.hanging) {
    if (named.length === MAX_NAMED) break;
    const stream = streamOf(upstream);
    named.push({ code: stream.code, params: shownParams(stream), since: dateOf(upstream.askedAt, at) });
  }
  return named;
}
