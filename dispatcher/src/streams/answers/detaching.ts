// A call that has outlasted a caller may hang, and one that began before an invalidation may be outdated. Its stream is
// then detached: it continues for its current callers, and later callers start a new call (PROTOCOL.md §32).

import { Type } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import type { Upstream } from '../../providers/upstream.js';
import { StreamMember } from '../delivery/member.js';
import { refetch } from '../status/source-health.js';
import type { Stream } from '../stream.js';
import { isRelayed } from '../undeclared/parallel-calls.js';
import { mayDetachAsCall, servesCalls } from './call-rules.js';

/** A caller that leaves sooner than this, in ms, and reports no timeout, has merely lost interest. */
const MIN_WAIT = 1000;

/**
 * Users often give up on a slow call. While others wait for it, a departure counts only if it has run this long, in ms.
 */
const MIN_AGE = 10_000;

const takesDetach = ({ session }: Peer): boolean => session.peerHas('detach');

/** Called before a request is removed without a result. */
export function callerLeaves(peer: Peer, request: number): void {
  const since = peer.calls?.get(request);
  if (since === undefined || peer.core.roughNow() - since < MIN_WAIT) return;
  const member = peer.requests.get(request);
  if (!(member instanceof StreamMember)) return;
  const { stream } = member.lane;
  const isOnlyCaller = stream.members === 1 && member.requestCount === 1 && !isRelayed(stream);
  if (isOnlyCaller || peer.core.roughNow() - stream.since >= MIN_AGE) callOutlasted(peer, request);
}

/** Handles a client's report that the call of a request has outlasted a caller. */
export function callOutlasted(peer: Peer, request: number): void {
  const member = peer.requests.get(request);
  if (!(member instanceof StreamMember)) return;
  const { stream } = member.lane;
  if (!mayDetach(stream) || !mayDetachAsCall(stream, member)) return;
  // Later callers join a declared call, but the queue of its provider still needs the report.
  if (!servesCalls(stream)) {
    if (!isRelayed(stream) && !stream.service.owner.parallelCallsOf(stream).outlasted(waitOf(peer, request, stream)))
      return;
    detach(stream);
  }
  for (const upstream of stream.upstreams) upstream.provider.relay?.sendDetach(upstream);
}

/** Returns how long a caller has waited, in ms. For the callers of another dispatcher, the call's age stands in. */
function waitOf({ calls, core }: Peer, request: number, stream: Stream): number {
  const since = calls?.get(request) ?? Number.POSITIVE_INFINITY;
  return core.roughNow() - (Number.isFinite(since) ? since : stream.since);
}

/** Handles an upstream dispatcher's report that it has detached the stream. */
export function detachedUpstream(stream: Stream, upstream: Upstream): void {
  if (mayDetachAsCall(stream)) detach(stream);
  // Subscribers must not stay on an upstream stream that others no longer join.
  else if (!stream.isDetached) refetch(stream, upstream, 'subscribing again, because a caller has timed out');
}

/** Confirms to a client that the callers it has added to a request so far would have joined the same stream here. */
export function confirmCallers(peer: Peer, request: number, sequence: number): void {
  const member = peer.requests.get(request);
  if (member instanceof StreamMember && !member.lane.stream.isDetached)
    peer.session.send({ type: Type.SYNC, code: member.code, line: request, sequence });
}

const mayDetach = ({ isDetached, pinned, firstUpstream, service }: Stream): boolean =>
  !isDetached && !pinned && firstUpstream !== undefined && !service.definition.push;

/** Detaches a stream that a provider is working on, and notifies the clients that share calls themselves. */
export function detach(stream: Stream): void {
  if (!mayDetach(stream)) return;
  stream.service.owner.detach(stream);
  for (const { members } of stream.allLanes()) {
    for (const member of members) {
      const { peer, code } = member;
      if (!takesDetach(peer)) continue;
      for (const line of member.requests())
        if (peer.isDownstream || peer.calls?.has(line)) peer.session.send({ type: Type.DETACH, code, line });
    }
  }
}
