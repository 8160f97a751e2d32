// What the subscribers of a query are told, and when they wait for a run.
import { keyBytes, OFFSET, payload, readU32, readU53, singleMessage, Type } from '@trunkline/proto/internal';
import { NODE } from '../../access/access.js';
import type { Peer } from '../../peers/peer.js';
import { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { NO_ID } from './freshness.js';
import { QUERY_OVERDUE } from './waiters.js';

/** Tells a subscriber that its request is for a query. Another cluster node also needs the parsed params. */
export function announceQuery(member: StreamMember, request: number): void {
  const { peer, code, lane } = member;
  if (!peer.session.peerHas('queries')) return;
  const params = keyBytes(peer.principal === NODE ? lane.stream.state.parsedParams : '');
  peer.session.send({ type: Type.PARSED, code, line: request, sequence: 1 }, payload.upstream.encode({ params }));
}

export function announceQueryToAll(stream: Stream): void {
  for (const { members } of stream.allLanes()) {
    for (const member of members)
      for (const request of member.requests()) if (!member.isPending(request)) announceQuery(member, request);
  }
}

/** Leaves a request pending until the query has run. */
export function holdRequest(member: StreamMember, request: number): void {
  const { peer, code, lane } = member;
  lane.stream.freshness!.wait(`hold ${peer.id} ${request}`, {
    isWanted: () => member.index >= 0 && member.isPending(request),
    done: () => member.answerRequest(request),
    overdue() {
      const notice = { ranges: [request, request], code: 'TIMEOUT', message: QUERY_OVERDUE };
      if (peer.session.peerHas('notice')) peer.session.send({ type: Type.NOTICE, code }, payload.notice.encode(notice));
    },
  });
}

/** Accepts the requests that have waited for a stream's first status, unless its first run is already outdated. */
export function answerOrHold(stream: Stream): void {
  for (const lane of stream.lanes) {
    // A group gets no snapshot, and would lose the responses that it gives to a member that waits.
    if (lane.isGroup) lane.answerPending();
    else for (const member of lane.members) for (const request of member.pending()) holdRequest(member, request);
  }
}

/** Handles FLUSH, and OUTDATED from another node. FLUSHED follows the responses that reflect all invalidations so far. */
export function flush(peer: Peer, type: number, batch: Uint8Array, at: number): void {
  const { session } = peer;
  if (type === Type.OUTDATED && peer.principal !== NODE) {
    session.countFault('unexpected');
    return;
  }
  const request = readU32(batch, at + OFFSET.line);
  const sequence = readU53(batch, at + OFFSET.sequence);
  const reply = singleMessage({ type: Type.FLUSHED, code: readU32(batch, at + OFFSET.code), line: request, sequence });
  // A slow subscriber can move to another lane while it waits.
  const done = () => {
    const current = peer.requests.get(request);
    if (!(current instanceof StreamMember)) return session.sendEncoded(reply);
    current.lane.flush();
    current.sendControl(reply);
  };
  const member = peer.requests.get(request);
  const stream = member instanceof StreamMember ? member.lane.stream : undefined;
  const freshness = stream?.freshness;
  if (type === Type.OUTDATED) {
    const id = session.decode(payload.invalidation, batch, at)?.id ?? NO_ID;
    if (!stream?.service.owner.invalidations.hasApplied(id)) freshness?.outdate(id);
  }
  const isWanted = () => session.state === 'open' && peer.requests.get(request) !== undefined;
  if (type === Type.OUTDATED ? freshness?.isOutdated : freshness?.mustWait())
    freshness!.wait(`flush ${peer.id} ${request}`, { isWanted, done, isBackground: type === Type.OUTDATED });
  else done();
}
