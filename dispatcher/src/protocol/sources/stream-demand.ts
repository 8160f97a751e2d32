import { OFFSET, payload, readU32, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import { NODE } from '../../access/access.js';
import type { Core } from '../../core/core.js';
import { hashOf } from '../../core/hash.js';
import type { Peer } from '../../peers/peer.js';
import type { Upstream } from '../../providers/upstream.js';
import { hasOnlyCalls } from '../../streams/answers/call-rules.js';
import { waitingOf } from '../../streams/answers/waiting.js';
import { StreamMember } from '../../streams/delivery/member.js';
import type { DemandListener, Service } from '../../streams/services.js';
import { streamOf } from '../../streams/status/upstream-events.js';
import type { Stream } from '../../streams/stream.js';

/** Maximum number of users that are reported per stream. Each of them gives the stream its turns. */
const MAX_USERS = 16;
/** Minimum time between two rounds of updates, in ms. Each update visits all subscribers of its stream. */
const UPDATE_EVERY = 100;

const isRetried = ({ service }: Stream): boolean => service.definition.retry !== undefined;

/** Tells a runner who subscribes to each stream, so that it can share the budget among them (PROTOCOL.md §30.2). */
export class StreamDemand implements DemandListener, TimerOwner {
  private readonly outdated = new Set<Stream>();
  /** The demand that other nodes have reported for their subscriptions. */
  private readonly ofNodes = new WeakMap<StreamMember, payload.Demand>();
  private readonly sent = new WeakMap<Upstream, string>();
  /** The first request of each stream, or null once another has followed. */
  private readonly firstRequests = new WeakMap<Stream, { session: unknown; generation: number } | null>();
  private readonly timer = new Timer(this);
  private updatedAt = Number.NEGATIVE_INFINITY;

  constructor(private readonly core: Core) {}

  /** Reports the demand for a service from now on. */
  watch(service: Service | undefined): void {
    if (service !== undefined) service.demand = this;
  }

  changed(stream: Stream): void {
    const { core } = this;
    if (core.stopping || !stream.served) return;
    this.outdated.add(stream);
    if (this.timer.active) return;
    core.context.timers.start(this.timer, Math.max(0, this.updatedAt + UPDATE_EVERY - core.now()));
  }

  requested(upstream: Upstream): void {
    const stream = streamOf(upstream);
    const { generation } = upstream;
    const { session } = upstream.provider;
    const first = this.firstRequests.get(stream);
    if (first === undefined) this.firstRequests.set(stream, { session, generation });
    else if (first?.session !== session || (first?.generation !== generation && !isRetried(stream)))
      this.firstRequests.set(stream, null);
    this.sent.delete(upstream);
    this.send(upstream);
  }

  /** Handles STATUS from another node. Returns false if the peer is no node. */
  receive(peer: Peer, batch: Uint8Array, at: number): boolean {
    if (peer.principal !== NODE) return false;
    const member = peer.requests.get(readU32(batch, at + OFFSET.line));
    const demand = peer.session.decode(payload.demand, batch, at);
    if (!(member instanceof StreamMember) || demand === undefined) return true;
    const { stream } = member.lane;
    const isFirst = !this.ofNodes.has(member);
    this.ofNodes.set(member, demand);
    // The runner must know the history of a stream that has moved here before it contacts the source.
    if (isFirst && (demand.begun || demand.repeated || demand.resumed)) this.sendAll(stream);
    else this.changed(stream);
    return true;
  }

  onTimer(): void {
    const streams = [...this.outdated];
    this.outdated.clear();
    this.updatedAt = this.core.now();
    this.core.bulkTasks.each(streams.values(), (stream) => this.sendAll(stream));
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
  }

  private sendAll(stream: Stream): void {
    for (const upstream of stream.upstreams) if (upstream.state !== 'queued') this.send(upstream);
  }

  private send(upstream: Upstream): void {
    const { provider, generation } = upstream;
    const { session, isNode, standbyCodes } = provider;
    if (!(isNode || standbyCodes !== undefined) || session === undefined) return;
    const stream = streamOf(upstream);
    const demand = this.demandOf(stream);
    const text = `${demand.begun} ${demand.repeated} ${demand.resumed} ${demand.called} ${demand.users}`;
    if (this.sent.get(upstream) === text) return;
    this.sent.set(upstream, text);
    // A node knows a subscription by its request ID, which is the generation.
    const line = isNode ? generation : stream.line;
    session.send({ type: Type.STATUS, code: stream.code, line, generation }, payload.demand.encode(demand));
  }

  /** Names each user once, with its session that has the fewest subscriptions. */
  private demandOf(stream: Stream): payload.Demand {
    const peers = new Map<Peer['user'], Peer>();
    const users = new Map<number, number>();
    let begun = stream.hasBegun;
    let repeated = this.firstRequests.get(stream) === null || (stream.state.isReopened && !isRetried(stream));
    let resumed = stream.state.isResumed;
    for (const { members } of stream.allLanes()) {
      for (const member of members) {
        const { peer } = member;
        // A lost session keeps its place for a while.
        if (peer.session.state !== 'open') continue;
        const remote = peer.principal === NODE ? this.ofNodes.get(member) : undefined;
        if (remote !== undefined) {
          begun ||= remote.begun;
          repeated ||= remote.repeated;
          resumed ||= remote.resumed;
          for (let at = 1; at < remote.users.length; at += 2) users.set(remote.users[at - 1]!, remote.users[at]!);
        } else if (peer.subscriptions < (peers.get(peer.user)?.subscriptions ?? Number.POSITIVE_INFINITY)) {
          if (peers.size < MAX_USERS || peers.has(peer.user)) peers.set(peer.user, peer);
        }
      }
    }
    for (const [user, { id }] of peers) users.set(hashOf(user?.key ?? ''), id >>> 0);
    const called = hasOnlyCalls(stream) && waitingOf(stream) === 'caller';
    return { users: [...users].slice(0, MAX_USERS).flat(), begun, repeated, resumed, called };
  }
}
