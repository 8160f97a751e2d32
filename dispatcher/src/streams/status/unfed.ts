import { hasCall } from '../answers/calls.js';
import { takesPosts } from '../pushed.js';
import type { Stream } from '../stream.js';
import { providerLost } from './stream-status.js';

const REASON = 'the dispatcher is shutting down';

/** Makes a stream of a stopping dispatcher stale if it gets no more posts, or its providers are gone or unresponsive. */
export function markStaleIfUnfed(stream: Stream): void {
  if (stream.isPushed && !takesPosts(stream.service)) {
    stream.isPushed = false;
    providerLost(stream, REASON, '');
  }
  if (!stream.core.stopping) return;
  for (const upstream of stream.upstreams) {
    const { session } = upstream.provider;
    // An unresponsive provider may be computing the result of a call.
    if (session?.state !== 'open' || (session.busy && !hasCall(stream))) upstream.markStale(REASON);
  }
}
