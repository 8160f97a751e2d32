import { endsWithAnswer, hasCall } from '../../streams/answers/call-rules.js';
import type { Placement } from '../../streams/placement.js';
import { leavePush } from '../../streams/pushed.js';
import { providerLost } from '../../streams/status/stream-status.js';
import type { Stream } from '../../streams/stream.js';
import { clustered } from './clustered-stream.js';
import { NodeRelay } from './node-relay.js';

/**
 * Whether another node has this node's request for the stream and has sent no response yet, or a call waits for its
 * result. The request stays there even if the owner changes, because that node either completes it or ends it with
 * `NOT_OWNER`.
 */
export function awaitsAnswer(stream: Stream): boolean {
  if (!stream.served || (stream.messagesIn > 0 && !hasCall(stream) && !endsWithAnswer(stream))) return false;
  return stream.upstreams.some(
    ({ provider: { relay }, generation }) => relay instanceof NodeRelay && relay.has(generation),
  );
}

/** Moves a stream to its current owner node: closes outdated upstream subscriptions and subscribes at the new owner. */
export function followOwner(stream: Stream, placement: Placement): void {
  const isHere = placement.isHere(stream.code, stream.params);
  if (!isHere) leavePush(stream);
  const owner = isHere ? [] : (placement.remoteProviders(stream) ?? []);
  for (const upstream of stream.upstreams) {
    const { provider } = upstream;
    if (isHere ? placement.isRemote(provider) : !owner.includes(provider)) stream.leaveUpstream(upstream, true);
  }
  // If this node no longer owns the stream, end the subscriptions of other nodes. They must subscribe at the new owner
  // directly, because a request is never forwarded twice.
  if (!isHere) clustered(stream).dismissNodes();
  if (!isHere && stream.members === 0 && !stream.pinned && !stream.served) stream.close();
  else if (!stream.served) stream.assign();
}

/** Marks a live stream stale if no upstream subscription has been accepted since its owner changed. */
export function markStaleIfUnserved(stream: Stream): void {
  if (stream.status !== 'live' || stream.hasLiveUpstream) return;
  providerLost(stream, 'the owner has changed', stream.upstreams[0]?.provider.label ?? '');
}
