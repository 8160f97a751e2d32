import { Flag, OFFSET, payload, readU32, readU53, type Session, Type } from '@trunkline/proto/internal';
import { Relay } from '../../protocol/relay/relay.js';
import { type Continuation, RelayRequest } from '../../protocol/relay/relay-request.js';
import type { Upstream } from '../../providers/upstream.js';
import { isInterruption } from '../../streams/delivery/announcements.js';
import { discardKeys } from '../../streams/retained/outdated-keys.js';
import { RingHistory } from '../../streams/retained/ring.js';
import { forgetLastEvent, reportLoss, reportUnknownGap, servesEvents } from '../../streams/status/continuity.js';
import type { Stream } from '../../streams/stream.js';
import { type ClusteredStream, clustered, isOtherTerm, TERM } from './clustered-stream.js';

/** The `lane` of a SHARE message that counts subscribers with the overflow policy `block` instead of group members. */
export const BLOCKING_LANE = 'block';

/** Relays streams from the node that owns them. Epochs and sequence numbers are passed through unchanged. */
export class NodeRelay extends Relay {
  /** Bytes of responses that are waiting for subscribers with the overflow policy `block`. */
  held = 0;

  protected override newRequest(upstream: Upstream): RelayRequest {
    return new NodeRequest(upstream, upstream.stream as Stream, this);
  }

  /**
   * Chooses the overflow policy for this node's subscription at the stream's owner node. The policy must not conflate
   * responses or disconnect, because this node applies each subscriber's own policy. It is `block` only while a local
   * subscriber asks for that.
   */
  protected override overflowOf({ stream }: Upstream): string {
    return clustered(stream as Stream).blocking > 0 ? 'block' : 'dropOldest';
  }

  /** Whether the request with this ID has been sent, and has been neither refused nor ended. */
  has(request: number): boolean {
    return this.requests.has(request);
  }

  override request(upstream: Upstream): void {
    if (this.requests.has(upstream.generation)) return;
    super.request(upstream);
    clustered(upstream.stream as Stream).ownerChanged(upstream);
    this.sendPosition(upstream);
  }

  /**
   * Tells the stream's owner node the highest sequence number that local subscribers have seen. The owner must continue
   * above that number, or the subscribers would discard its responses.
   */
  sendPosition(upstream: Upstream): void {
    const stream = upstream.stream as Stream;
    const sequence = stream.service.placement?.history.furthest(stream) ?? 0;
    if (sequence <= stream.sequence || !this.requests.has(upstream.generation)) return;
    this.peer?.session.send({ type: Type.POSITION, code: stream.code, line: upstream.generation, sequence });
  }

  sendMemberCount(upstream: Upstream, lane: string, members: number, unresponsive = 0): void {
    this.send(
      upstream,
      Type.SHARE,
      payload.share.encode({ request: upstream.generation, lane, members, unresponsive }),
    );
  }

  sendBlocking(upstream: Upstream, subscribers: number): void {
    this.sendMemberCount(upstream, BLOCKING_LANE, subscribers);
  }

  /** Sends a control message about an upstream subscription, unless the subscription has ended. */
  send({ generation, stream }: Upstream, type: number, bytes: Uint8Array): void {
    if (this.requests.has(generation)) this.peer?.session.send({ type, code: stream.code }, bytes);
  }

  override control(session: Session, type: number, batch: Uint8Array, at: number): void {
    if (type === Type.POSITION && (batch[at + OFFSET.flags]! & Flag.REMOVED) !== 0) {
      const request = this.lines.get(readU32(batch, at + OFFSET.line)) as NodeRequest | undefined;
      if (request !== undefined) discardKeys(request.stream, readU53(batch, at + OFFSET.sequence));
      return;
    }
    const share = type === Type.SHARE ? session.decode(payload.share, batch, at) : undefined;
    if (share === undefined) super.control(session, type, batch, at);
    else (this.requests.get(share.request) as NodeRequest | undefined)?.state.shares.take(share.lane, share);
  }

  /**
   * Forwards responses from the owner node and returns their flow-control credit immediately. Withholding the credit
   * would stall all services, which share the link between the nodes. For a slow subscriber with the `block` policy, a
   * FLOW message pauses only the affected stream.
   */
  protected override pass(
    session: Session,
    request: NodeRequest,
    batch: Uint8Array,
    start: number,
    end: number,
    count: number,
  ): void {
    session.consume(end - start);
    request.hold(end - start);
    if (request.awaitsSnapshot) request.snapshotBegan(readU53(batch, start + OFFSET.sequence));
    this.messages.pass(request, request.upstream, batch, start, end, count, request.state);
    if (this.held > this.core.context.limits.receiveWindow) request.pause();
  }
}

/**
 * This node's subscription to a stream at the owner node. The local stream uses the sequence numbers that the owner
 * assigns.
 */
class NodeRequest extends RelayRequest {
  readonly state: ClusteredStream;
  /** Whether the first response of a snapshot has yet to arrive. */
  awaitsSnapshot = false;
  private held = 0;
  private paused = false;
  /** Sequence number after which the request asked to resume. */
  private requestedAfter = 0;
  /** The owner's sequence number when it accepted the request. */
  private joined = 0;

  constructor(
    upstream: Upstream,
    readonly stream: Stream,
    private readonly relay: NodeRelay,
  ) {
    super(upstream);
    this.state = clustered(stream);
  }

  hold(bytes: number): void {
    this.held += bytes;
    this.relay.held += bytes;
  }

  consume(bytes: number): void {
    this.hold(-bytes);
    if (this.paused && this.held === 0) this.flow(true);
  }

  pause(): void {
    if (!this.paused && this.held > 0) this.flow(false);
  }

  private flow(open: boolean): void {
    this.paused = !open;
    this.relay.send(this.upstream, Type.FLOW, payload.flow.encode({ request: this.id, held: this.held, open }));
  }

  override startFrom(): payload.Start {
    const { sequence, epoch } = this.stream;
    this.requestedAfter = sequence;
    // The owner sends a cached answer before it reads the POSITION that follows this request.
    const base = this.stream.service.placement?.history.furthest(this.stream) ?? 0;
    return { from: payload.StartFrom.AFTER, sequence, epoch, count: 0, base };
  }

  override begin(
    { snapshot, status, source, late, answer, position = 0 }: payload.KeyedAccepted,
    joined: number,
  ): Continuation {
    if (!late && position > 0) this.stream.ensureContinuity().runBeganAt = position;
    // A subscriber that resumes from before the current run of an answer holds responses of another one.
    if (answer && position > this.stream.continuity.unknownGapAt)
      this.stream.ensureContinuity().unknownGapAt = position;
    this.floor = answer && this.requestedAfter > joined ? this.requestedAfter : 0;
    this.reading = snapshot;
    this.awaitsSnapshot = snapshot;
    this.stale = status === 'stale' && !source;
    // Waiting subscribers are about to be told their start position, so first advance the local stream to the sequence
    // number that the stream's owner node reported.
    if (!snapshot && this.stream.status === 'pending') this.state.skipTo(joined);
    this.joined = joined;
    return 'continued';
  }

  /**
   * A snapshot that does not continue the ring may repeat its events, because the new owner can have begun while the old
   * one was still sending (M-209). The ring then starts over, so that no later snapshot has an event twice.
   */
  snapshotBegan(first: number): void {
    this.awaitsSnapshot = false;
    const { history } = this.stream;
    if (!(history instanceof RingHistory) || !servesEvents(this.stream)) return;
    if (history.firstAbove(first - (first % TERM)) === undefined) history.evictAll();
  }

  override received(): void {}

  override missed({ count, first, last, reason }: payload.Gap): boolean {
    const { stream, state } = this;
    if (last === 0) {
      if (this.reading && stream.isTable) stream.history!.markIncomplete(this.joined);
      else if (this.reading && this.requestedAfter === 0) stream.history?.markShortened();
      reportUnknownGap(stream);
      return !this.reading;
    }
    if (last <= stream.sequence) return false;
    const isSameOwner = !isOtherTerm(stream.sequence, last);
    if (reason === 'source' || isInterruption(reason)) {
      if (!isSameOwner) state.reach(last - 1);
      reportLoss(stream, 0, reason, last);
    } else if (isSameOwner && (count > 0 || !this.reading)) reportLoss(stream, count, 'history', last);
    // The change of owner is reported as a gap of unknown size when the sequence number passes it.
    else if (!this.reading) state.skipTo(last);
    else {
      // Do not advance the stream's sequence number, because the snapshot that follows may contain responses with lower
      // numbers.
      forgetLastEvent(stream);
      if (stream.history !== undefined) stream.history.dropped = last;
      if (isSameOwner) reportUnknownGap(stream);
    }
    if (count === 0 && reason === 'history' && first > this.requestedAfter + 1)
      state.continuousSince = Math.max(state.continuousSince, first);
    return reason === 'overflow' || (reason === 'history' && isSameOwner && stream.status !== 'pending');
  }

  override complete(sequence: number): void {
    this.reading = false;
    this.awaitsSnapshot = false;
    this.state.snapshotEnded(sequence);
  }
}
