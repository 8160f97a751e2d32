import { hasCall } from '../answers/call-rules.js';
import { endPush, takesPosts } from '../pushed.js';
import type { Stream } from '../stream.js';
import { SHUTDOWN_REASON } from './stream-status.js';

/** Makes a stream of a stopping dispatcher stale if it gets no more posts, or its providers are gone or unresponsive. */
export function markStaleIfUnfed(stream: Stream): void {
  if (stream.isPushed && !takesPosts(stream.service)) endPush(stream);
  if (!stream.core.stopping) return;
  for (const upstream of stream.upstreams) {
    const { session } = upstream.provider;
    // An unresponsive provider may be computing the result of a call.
    if (session?.state !== 'open' || (session.busy && !hasCall(stream))) upstream.markStale(SHUTDOWN_REASON);
  }
}
