import { OFFSET, payload, readU32, readU53, TrunklineError, Type, writeU32 } from '@trunkline/proto/internal';
import { GapEntry, type OutboxEntry } from '../peers/outbox/outbox-entry.js';
import { SnapshotEntry } from '../peers/outbox/snapshot-queue.js';
import type { Peer } from '../peers/peer.js';
import type { Lane } from '../streams/delivery/lane.js';
import { StreamMember } from '../streams/delivery/member.js';
import { inheritSkipping, reviewSkipping } from '../streams/delivery/skipping.js';
import { epochFor } from '../streams/delivery/snapshot.js';
import { StreamSnapshot } from '../streams/delivery/stream-snapshot.js';
import { memberClass } from '../streams/delivery/tracked-lane.js';
import { inheritWait } from '../streams/status/state-wait.js';
import { acceptedStatus } from '../streams/status/stream-status.js';

/** Handles FLOW, with which a client throttles one request whose handlers are slow (PROTOCOL.md §20). */
export function receiveFlow(peer: Peer, batch: Uint8Array, at: number): void {
  const flow = peer.session.decode(payload.flow, batch, at);
  if (flow === undefined) return;
  const member = peer.requests.get(flow.request);
  if (member instanceof StreamMember && member.requestCount > 1 && !flow.open) separate(peer, member, flow.request);
  peer.flow(flow);
}

/**
 * Moves a request with slow handlers to a subscription of its own, with a copy of its backlog. Slowing it down then
 * does not affect identical requests of the same session. A request in a subscriber group is not moved, because that
 * would form a second group.
 */
function separate(peer: Peer, member: StreamMember, request: number): void {
  const { stream, options } = member.lane;
  const { core, service } = stream;
  const isShared = service.returnHandler(options.returnHandler)?.snapshots === false;
  if (isShared || member.isPending(request) || !core.lines.makeRoom()) return;
  // The new lane does not know the responses that the return handler is delaying.
  member.lane.flush();
  if (peer.session.state !== 'open') return;
  const lane = dedicatedLane(member.lane, request);
  if (lane === undefined) return;
  const dedicated = new (memberClass(lane))(peer, lane, member.overflow, request, undefined);
  lane.keys?.copyFrom(member.lane.keys!);
  const { counter } = dedicated;
  counter?.start(stream.sequence, lane.delaysResponses);
  if (counter !== undefined) counter.rowsSince = member.counter?.rowsSince ?? 0;
  inheritSkipping(dedicated, member, request);
  inheritWait(dedicated, member);
  member.removeRequest(request);
  stream.join(dedicated);
  service.owner.gates.of(member)?.add(dedicated);
  peer.requests.set(request, dedicated);
  // Start the new subscription paused. The caller then applies the flow-control limit that the client asked for. Pausing
  // can shrink the buffers of other slow subscribers, so it must precede the listing of the backlog.
  peer.flow({ request, room: 0, held: 0, open: false });
  const waiting = entriesOf(member);
  accept(dedicated, request, waiting);
  // Add the copied backlog to the new subscription's delivery count, so that gaps are still reported exactly
  // (PROTOCOL.md §18.4).
  if (counter !== undefined) counter.count += liveCount(waiting);
  for (const entry of waiting) {
    if (entry instanceof SnapshotEntry) {
      if (isUnread(entry, request)) dedicated.sendSnapshot((entry.take() as StreamSnapshot).reassign(dedicated));
      if (entry.status !== undefined) dedicated.sendControl(copyForLane(entry.status, lane));
      continue;
    }
    if (entry instanceof GapEntry) {
      dedicated.unreported += entry.missed.count;
      peer.outboxOf(dedicated).sendGap(dedicated, { ...entry.missed });
      continue;
    }
    const { buffer, start, end, count, hold } = entry;
    // Do not copy buffered ACCEPTED messages to the new subscription, because they answer requests that stay in the
    // original one.
    if (count === 0 && buffer[start + OFFSET.type] === Type.ACCEPTED) continue;
    const copy = copyForLane(buffer.subarray(start, end), lane);
    if (entry.skipped > 0) dedicated.reportSkipped(entry.skipped);
    if (count === 0) dedicated.sendControl(copy);
    else if (hold === undefined) dedicated.sendDirect(copy, 0, copy.length, count);
    else dedicated.queueHeld(copy, count, hold);
  }
  reviewSkipping(dedicated);
  peer.outboxOf(member).requestLeft(member);
  peer.slow?.requestLeft(member, request);
}

/** Returns undefined if the return handler fails to open another lane. The request then stays in its present one. */
function dedicatedLane({ stream, options }: Lane, request: number): Lane | undefined {
  try {
    return stream.lane({ ...options, variant: dedicatedVariant(request) });
  } catch (error) {
    if (error instanceof TrunklineError && error.code === 'HANDLER_FAILED') return undefined;
    throw error;
  }
}

/** Whether the entry is an unfinished snapshot for the given request. */
function isUnread(entry: OutboxEntry, request: number): boolean {
  if (!(entry instanceof SnapshotEntry) || entry.isRead) return false;
  return entry.snapshot instanceof StreamSnapshot && entry.snapshot.request === request;
}

/** Returns a key that prevents a request from sharing its subscription with identical requests. */
export function dedicatedVariant(request: number): string {
  return `request ${request}`;
}

function entriesOf(member: StreamMember): OutboxEntry[] {
  const entries: OutboxEntry[] = [];
  for (let entry = member.newestEntry; entry !== undefined; entry = entry.older) entries.push(entry);
  return entries.reverse();
}

/**
 * Sends ACCEPTED again for a request that was split off. The message gives the new subscription ID and the sequence
 * number after which delivery continues.
 */
function accept(member: StreamMember, request: number, waiting: readonly OutboxEntry[]): void {
  const { peer, lane, counter, takesPositions } = member;
  const { code, generation, sequence: last } = lane.stream;
  const next = waiting.find((entry) => entry.count > 0 || entry instanceof GapEntry);
  const sequence = next === undefined ? last : firstSequence(next) - 1;
  const numbers = {
    late: takesPositions && lane.late,
    count: takesPositions && counter !== undefined ? counter.count : 0,
  };
  const accepted = payload.writeAccepted({
    request,
    epoch: epochFor(member),
    snapshot: waiting.some((entry) => isUnread(entry, request)),
    resumed: true,
    ...acceptedStatus(member),
    ...numbers,
  });
  peer.session.sendWritten({ type: Type.ACCEPTED, code, line: lane.line, generation, sequence }, accepted);
}

function firstSequence(entry: OutboxEntry): number {
  return entry instanceof GapEntry ? entry.missed.first : readU53(entry.buffer, entry.start + OFFSET.sequence);
}

/** Counts the responses in the given outbox entries, including dropped responses but not snapshots. */
function liveCount(entries: readonly OutboxEntry[]): number {
  return entries.reduce((sum, entry) => sum + (entry instanceof GapEntry ? entry.missed.count : entry.count), 0);
}

/** Returns a copy of the messages whose headers are addressed to the given subscribers. */
function copyForLane(messages: Uint8Array, { line }: Lane): Uint8Array {
  const copy = messages.slice();
  for (let at = 0; at < copy.length; at += readU32(copy, at)) writeU32(copy, at + OFFSET.line, line);
  return copy;
}
