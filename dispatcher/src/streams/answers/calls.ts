import { payload } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import type { Upstream } from '../../providers/upstream.js';
import { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { isAnsweredRead } from './call-rules.js';

// Tracks the calls of each session. A shutdown waits for calls, but not for subscriptions.

/** Remembers a new request if it is a call. */
export function noteCall(peer: Peer, { request, call, start }: payload.Request): void {
  if (call !== true) return;
  peer.calls ??= new Map();
  // The departure of another dispatcher, or of a reader of retained values, says nothing about the call.
  const isCaller = start.from === payload.StartFrom.LIVE && !peer.isDownstream;
  peer.calls.set(request, isCaller ? peer.core.roughNow() : Number.POSITIVE_INFINITY);
}

/** Whether a provider is working on a peer's call, or on its first answer to one of the peer's requests, or a command waits. */
export function awaitsProvider(peer: Peer): boolean {
  for (const member of peer.requests.values()) {
    if (!(member instanceof StreamMember)) continue;
    const { stream } = member.lane;
    if (stream.command !== undefined) return true;
    if (stream.messagesIn > 0) continue;
    if (stream.upstreams.some((each) => each.state === 'requested' && each.provider.up && !each.isUnserved))
      return true;
  }
  return providersOfCalls([peer]).size > 0;
}

/**
 * Whether a handler may be working on a request for which another dispatcher has reported no provider. The request
 * stays pending there, and a new owner node reports this during every handover.
 */
function mayHaveStarted({ service, code, params, state: { lastNotice } }: Stream, upstream: Upstream): boolean {
  const { state, provider } = upstream;
  if (state !== 'waiting' && state !== 'requested') return false;
  const notice = provider.relay?.noticeOf(upstream);
  if (notice !== 'NOT_PROVIDED' || !provider.isNode) return notice === 'TIMEOUT';
  // A provider that moves to the owner has as long to arrive as any provider has before clients are notified.
  return lastNotice !== 'NOT_PROVIDED' || service.placement?.ownerHasProvider(code, params) === true;
}

/**
 * Returns the providers that have accepted a call of these peers, or may have started it, and not completed it.
 * @param since Selects the calls that are known to have begun after this time.
 */
export function providersOfCalls(peers: Iterable<Peer>, since?: number): Set<Provider> {
  const providers = new Set<Provider>();
  for (const peer of peers) {
    for (const [request, began] of peer.calls ?? []) {
      if (since !== undefined && (began <= since || !Number.isFinite(began))) continue;
      const member = peer.requests.get(request);
      if (!(member instanceof StreamMember)) continue;
      const { stream } = member.lane;
      if (peer.isDownstream && isAnsweredRead(stream)) continue;
      for (const upstream of stream.upstreams)
        if (upstream.state === 'live' || mayHaveStarted(stream, upstream)) providers.add(upstream.provider);
    }
  }
  return providers;
}
