// Whether a stream's request has ever been accepted, which shows that its params are valid (PROTOCOL.md M-150). A
// stream that is new here, after a restart or a move, learns that from the subscribers that return to it.
import type { Stream } from '../stream.js';

export const wasAccepted = (stream: Stream): boolean => stream.status !== 'pending' || stream.state.isAcceptedBefore;

/** Handles a subscriber's report of an earlier acceptance, and passes it on to the upstream dispatchers. */
export function noteAcceptance(stream: Stream): void {
  if (wasAccepted(stream)) return;
  stream.ensureState().isAcceptedBefore = true;
  for (const upstream of stream.upstreams) upstream.provider.relay?.reportAcceptance(upstream);
}
