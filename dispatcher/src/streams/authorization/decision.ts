// What the stream of an authorizer currently says about one user and scope (PROTOCOL.md §46.4).
import { bodyStart, LoadPhase, paramsKey } from '@trunkline/proto/internal';
import type { Stream } from '../stream.js';

/**
 * - `allowed`, `denied`: a running handler has stated `true` or `false`.
 * - `invalid`: it has stated something else.
 * - `undecided`: no running handler has stated anything.
 */
export type Decision = 'allowed' | 'denied' | 'invalid' | 'undecided';

export function decisionOf(stream: Stream): Decision {
  const { status, completeness, history } = stream;
  // A restarted stream is live with its old value, and one that changes its owner node is live without a provider.
  const isStated = status === 'live' && stream.hasLiveUpstream && completeness?.phase === LoadPhase.COMPLETE;
  const message = isStated ? history?.newestValue(undefined) : undefined;
  if (message === undefined) return 'undecided';
  const start = bodyStart(message, 0);
  const body = message.length - start > 'false'.length ? '' : paramsKey(message.subarray(start));
  return body === 'true' ? 'allowed' : body === 'false' ? 'denied' : 'invalid';
}
