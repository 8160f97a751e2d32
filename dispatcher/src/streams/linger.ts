import { Timer, Type } from '@trunkline/proto/internal';
import type { StreamUsage } from '../core/users.js';
import type { Ending, Upstream } from '../providers/upstream.js';
import { hasDeclaredRun, servesCalls } from './answers/call-rules.js';
import { warnOfYieldingRun } from './answers/call-warnings.js';
import type { StreamMember } from './delivery/member.js';
import type { Stream } from './stream.js';

/**
 * How long a stream stays open after the session of another cluster node has ended, in ms. The node, or its clients on
 * other nodes, can then resume without a new subscription at the provider.
 */
const NODE_LINGER = 10_000;
/** How long a stream with a ring stays open after the session of a relay was lost, so that the relay can resume, in ms. */
const RELAY_LINGER = 60_000;
/** Maximum number of unused streams to examine in the search for one that a particular provider serves. */
const MAX_CANDIDATES = 1000;

/**
 * The resources of a service that only departed clients hold, oldest first. They yield when an active client reaches a
 * limit.
 */
export class Leftovers {
  /** Streams that have no subscribers, or only idle ones. */
  readonly streams = new Set<Stream>();
  /** The idle subscriptions of relays. Those of cluster nodes are not listed, because they count toward no limit. */
  readonly idle = new Set<StreamMember>();
  /** Subscriptions of lost sessions, which still run their filters in order to count missed responses. */
  readonly disconnected = new Set<StreamMember>();
  /** The streams whose request has been repeated after a provider's refusal. */
  private readonly repeated = new WeakSet<Stream>();

  /**
   * Closes the oldest unused stream of a provider that has refused a new stream because of its own limit. Returns true
   * if the request should be repeated, which happens only once, because the limit may be a rate.
   */
  makeRoomAtProvider(stream: Stream, { provider, state }: Upstream, { code }: Ending): boolean {
    if (code !== 'LIMIT_EXCEEDED' || state !== 'requested' || stream.status !== 'pending') return false;
    if (provider.relay !== undefined || this.repeated.has(stream) || servesCalls(stream)) return false;
    let examined = 0;
    for (const unused of this.streams) {
      if (++examined > MAX_CANDIDATES) break;
      if (unused === stream || unused.upstreamOf(provider) === undefined) continue;
      unused.linger!.reclaim();
      this.repeated.add(stream);
      return true;
    }
    return false;
  }

  /** Closes the oldest unused streams until `enough` returns true. */
  closeStreams(enough: () => boolean): void {
    for (const stream of this.streams) {
      if (enough()) return;
      stream.linger!.reclaim();
    }
  }

  /** Drops the oldest idle subscriptions until `enough` returns true. */
  dropIdle(enough: () => boolean): void {
    for (const member of this.idle) {
      if (enough()) return;
      dropIdle(member);
    }
  }

  /** Removes the oldest subscriptions of lost sessions until at most `max` remain. */
  keepDisconnected(max: number): void {
    for (const member of this.disconnected) {
      if (this.disconnected.size <= max) return;
      member.peer.detach(member);
    }
  }

  /** Moves the entries of a stream that a reload has assigned to another service. */
  handOver(stream: Stream, to: Leftovers): void {
    if (this.streams.delete(stream)) to.streams.add(stream);
    if (this.idle.size + this.disconnected.size === 0) return;
    for (const { members } of stream.allLanes()) {
      for (const member of members) {
        if (this.idle.delete(member)) to.idle.add(member);
        if (this.disconnected.delete(member)) to.disconnected.add(member);
      }
    }
  }
}

/** Removes an idle subscription, and notifies the relay or cluster node that made it. */
export function dropIdle(member: StreamMember): void {
  const { peer, code } = member;
  for (const request of member.requests()) {
    peer.session.send({ type: Type.IDLE, code, line: request });
    peer.cancel(request);
  }
}

/**
 * Keeps a stream open for subscribers that have left and may return (protocol rule 8), and lists the stream among its
 * service's leftovers in the meantime. Calls `Stream.onTimer`.
 */
export class Linger extends Timer {
  /** Whether the stream is open although no client reads it, here or behind a relay or another node. */
  isUnused = false;
  private unusedSince = 0;
  /** Time before which the stream must not close, in ms. */
  private heldUntil = 0;
  /** The subscriptions of relays and cluster nodes at which the stream is unused (PROTOCOL.md §27). */
  private idle: Set<StreamMember> | undefined = undefined;
  /** The streams of the user who left last, if that user's role limits them. */
  private chargedTo: StreamUsage | undefined = undefined;

  constructor(private readonly stream: Stream) {
    super(stream);
  }

  /** Remaining time for which the stream must stay open, in ms. */
  get heldFor(): number {
    return this.heldUntil === 0 ? 0 : Math.max(0, Math.floor(this.heldUntil - this.stream.core.now()));
  }

  /** Time for which no client has read the stream, in ms. */
  get unusedFor(): number {
    return this.isUnused ? this.stream.core.roughNow() - this.unusedSince : 0;
  }

  hold(ms: number): void {
    if (ms > this.heldFor) this.heldUntil = this.stream.core.now() + ms;
  }

  /** Keeps the stream open for `ms` after a read without a subscription, and makes it the last to yield at a limit. */
  renew(ms: number): void {
    const { stream } = this;
    this.hold(ms);
    if (!this.isUnused) return;
    const { streams } = stream.service.leftovers;
    if (streams.size > 1 && streams.delete(stream)) streams.add(stream);
  }

  /** Like `renew`, for a stream that may never have had a subscriber. */
  keepOpen(ms: number): void {
    const { stream } = this;
    this.renew(ms);
    if (stream.members > 0 || stream.pinned || this.active || stream.isClosed || hasDeclaredRun(stream)) return;
    if (ms === 0) stream.close();
    else stream.core.context.timers.start(this, ms);
    this.review();
  }

  /** Called when the timer has expired. Returns true if the stream has been read since, and must stay open. */
  extend(): boolean {
    const { heldFor } = this;
    if (heldFor > 0) this.stream.core.context.timers.start(this, heldFor);
    return heldFor > 0;
  }

  start(ms: number, last: StreamMember): void {
    this.stream.core.context.timers.start(this, ms);
    this.keep(last);
  }

  /** Lists a stream that stays open without subscribers. */
  keep(last?: StreamMember): void {
    if (last !== undefined) this.charge(last.peer.streams);
    this.review();
  }

  stop(): void {
    if (this.active) this.stream.core.context.timers.stop(this);
    this.review();
  }

  setIdle(member: StreamMember, isIdle: boolean): void {
    const { leftovers } = this.stream.service;
    const { user } = member.peer;
    if (isIdle) {
      this.idle ??= new Set();
      this.idle.add(member);
      if (user !== undefined) {
        leftovers.idle.add(member);
        user.idle ??= new Set();
        user.idle.add(member);
      }
    } else if (this.idle?.delete(member)) {
      leftovers.idle.delete(member);
      user?.idle?.delete(member);
    }
    this.review();
  }

  left(member: StreamMember): void {
    if (this.idle !== undefined) this.setIdle(member, false);
  }

  /** Closes an unused stream before its time. */
  reclaim(): void {
    warnOfYieldingRun(this.stream);
    for (const member of this.idle ?? []) dropIdle(member);
    this.stream.close();
  }

  /** Counts the stream toward a user's `maxStreams` for as long as it lingers. */
  charge(usage: StreamUsage | undefined): void {
    this.chargedTo?.removeLingering(this);
    this.chargedTo = usage !== undefined && this.stream.kind.mayYield(this.stream) ? usage : undefined;
    this.chargedTo?.addLingering(this);
  }

  private review(): void {
    const { stream } = this;
    const isOpen = stream.core.lines.get(stream.line) === stream;
    const isUnused = isOpen && !stream.pinned && stream.members === (this.idle?.size ?? 0);
    if (!isUnused) this.charge(undefined);
    if (isUnused === this.isUnused) return;
    this.isUnused = isUnused;
    this.unusedSince = stream.core.roughNow();
    if (isUnused && stream.kind.mayYield(stream)) stream.service.leftovers.streams.add(stream);
    else stream.service.leftovers.streams.delete(stream);
    stream.service.owner.unread.update(stream);
    if (isOpen) for (const upstream of stream.upstreams) upstream.provider.relay?.sendIdle(upstream, isUnused);
  }
}

/** Returns how long a subscriber that has left holds the stream open, even if all others leave meanwhile, in ms. */
export function holdTime({ service, definition, members }: Stream, { peer }: StreamMember, isNode: boolean): number {
  const { placement } = service;
  const forHttp = peer.session.link.http?.linger ?? 0;
  const forRelay = peer.isDownstream && peer.isLost && definition.keep.mode === 'ring' ? RELAY_LINGER : 0;
  // Another node cancels only after the stream has lingered there, so only local subscribers add the linger time.
  const forCluster = placement !== undefined && !isNode && members > 0 ? definition.linger : 0;
  return Math.max(forHttp, forRelay, forCluster);
}

/** Returns how long a stream stays open after its last subscriber has left, in ms. */
export function lingerTime(stream: Stream, last: StreamMember, isNode: boolean): number {
  const { served } = stream;
  const { linger } = stream.definition;
  // An edge inherits the linger time, which must not add up along a chain of dispatchers.
  if (!isNode) return last.peer.isDownstream ? Math.max(0, linger - (stream.linger?.unusedFor ?? 0)) : linger;
  return last.left || !served ? 0 : Math.max(linger, NODE_LINGER);
}
