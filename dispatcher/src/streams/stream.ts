import { OFFSET, payload, readU32, singleMessage, Timer, type TimerOwner, Type, writeU53 } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { Provider } from '../providers/provider.js';
import { type Ending, Upstream, type UpstreamOwner } from '../providers/upstream.js';
import { createHistory, type History } from './history.js';
import { BROADCAST, Lane, type LaneOptions, laneKey, type SpecialLane } from './lane.js';
import type { StreamMember } from './member.js';
import { OutdatedKeys } from './outdated-keys.js';
import type { StreamClusterState } from './placement.js';
import type { Service } from './services.js';
import { sendSnapshot } from './snapshot.js';
import { SpecialLanes } from './special-lanes.js';

/** A code of what requests wait for; empty: nothing that a subscriber need be told. */
export type Missing = '' | 'NOT_PROVIDED' | 'TIMEOUT';
export type StreamStatus = 'pending' | 'live' | 'stale';

/** A stream is kept for so long after the last node has left it, ms: a link that breaks must not cost the source a request. */
const NODE_LINGER = 10_000;

/** What few streams have, so that each of many is smaller. */
class StreamExtras {
  /** What its subscribers were last notified that they wait for. */
  lastNotice: Missing = '';
  /** Set while the stream is recorded, and lives without subscribers therefore. */
  pinned = false;
  special: SpecialLanes | undefined = undefined;
  lingerTimer: Timer | undefined = undefined;
  outdatedKeys: OutdatedKeys | undefined = undefined;
  /** `messagesIn` at the last STATUS, if nobody has joined since. */
  statusAt = -1;
  cluster: StreamClusterState | undefined = undefined;
}

/** One distinct request (service code and params) with its subscribers and its upstream subscriptions (rule 1). */
export class Stream implements TimerOwner, UpstreamOwner {
  readonly line: number;
  status: StreamStatus = 'pending';
  /** When its status began, and why it is stale. Milliseconds of the clock, whole ones, as V8 stores them for nothing. */
  since: number;
  reason = '';
  /** Sequence of the last response. It goes on through generations. */
  sequence = 0;
  /** Generation of the upstream that answered first most recently. */
  generation = 0;
  messagesOut = 0;
  members = 0;
  history: History | undefined = undefined;
  /** The first upstream, which links to the next. Most streams have one. */
  private upstream: Upstream | undefined = undefined;
  private readonly birth: number;
  /** The lane without a filter and with the return handler `broadcast`. It has the stream's line id. */
  private plain: Lane | undefined = undefined;
  private extras: StreamExtras | undefined = undefined;

  constructor(
    public service: Service,
    readonly code: number,
    /** The params bytes, one character per byte. */
    readonly params: string,
  ) {
    const { core, definition } = service;
    this.line = core.lines.allocate(this);
    this.birth = core.nextBirth();
    this.since = core.roughNow();
    this.history = createHistory(definition.keep, definition.limits.maxKept, 0);
  }

  get core(): Core {
    return this.service.core;
  }

  /** Identifies the stream's history. The bytes are valid until the next epoch is asked for. */
  get epoch(): Uint8Array {
    return this.service.placement?.history.epochOf(this) ?? this.core.epoch(this.birth);
  }

  get lastNotice(): Missing {
    return this.extras === undefined ? '' : this.extras.lastNotice;
  }

  set lastNotice(missing: Missing) {
    this.allocatedExtras.lastNotice = missing;
  }

  get pinned(): boolean {
    return this.extras?.pinned === true;
  }

  /** Keeps the stream while it is recorded. */
  pin(): void {
    this.allocatedExtras.pinned = true;
  }

  private get allocatedExtras(): StreamExtras {
    this.extras ??= new StreamExtras();
    return this.extras;
  }

  /** The stream's cluster state, created on first use. Undefined in a standalone dispatcher. */
  get cluster(): StreamClusterState | undefined {
    const { placement } = this.service;
    if (placement !== undefined) this.allocatedExtras.cluster ??= placement.createState(this);
    return this.extras?.cluster;
  }

  /** Number of members, not counting other cluster nodes. */
  get subscribers(): number {
    return this.members - (this.extras?.cluster?.nodes.length ?? 0);
  }

  get messagesIn(): number {
    return this.sequence - (this.extras?.cluster?.skipped ?? 0);
  }

  // ---- lanes and members ----

  /** The lane for these options, if there is one. */
  findLane(options: LaneOptions): Lane | undefined {
    return isPlain(options) ? this.plain : this.laneByKey(laneKey(options));
  }

  laneByKey(key: string): SpecialLane | undefined {
    return this.extras?.special?.find(key);
  }

  /**
   * Returns the lane for these options, and creates it if need be. The lane takes over the filter; if the lane exists
   * already, the filter is released.
   * @throws TrunklineError HANDLER_FAILED: the return handler does not open the lane; the filter is released
   */
  lane(options: LaneOptions): Lane {
    if (isPlain(options)) {
      this.plain ??= new Lane(this, options);
      return this.plain;
    }
    const { allocatedExtras } = this;
    allocatedExtras.special ??= new SpecialLanes(this);
    return allocatedExtras.special.get(options);
  }

  get laneCount(): number {
    return (this.plain === undefined ? 0 : 1) + (this.extras?.special?.size ?? 0);
  }

  *allLanes(): Generator<Lane> {
    if (this.plain !== undefined) yield this.plain;
    if (this.extras?.special !== undefined) yield* this.extras.special.all();
  }

  join(member: StreamMember): void {
    member.lane.add(member);
    this.count(member, 1);
    if (this.extras?.lingerTimer?.active) this.core.context.timers.stop(this.extras.lingerTimer);
  }

  /** Updates the member counts. Returns true if the member is another cluster node rather than a subscriber. */
  private count(member: StreamMember, change: 1 | -1): boolean {
    this.members += change;
    if (this.cluster?.countMember(member, change)) return true;
    this.service.subscribers += change;
    return false;
  }

  /** Removes a member. With the last one `linger` begins (rule 8). */
  leave(member: StreamMember): void {
    const { lane } = member;
    // The stream has closed the lanes of those who may come back.
    if (member.index < 0) return;
    lane.remove(member);
    if (lane.size === 0) this.closeLane(lane);
    if (member.tally?.away !== true) this.left(member);
  }

  /** It has a member less. */
  left(member: StreamMember): void {
    const remote = this.count(member, -1);
    if (this.members > 0 || this.pinned) return;
    // the subscriber of a node may have gone to another one
    const linger = Math.max(this.service.definition.linger, remote && this.served ? NODE_LINGER : 0);
    if (linger === 0 || this.status === 'pending') {
      this.close();
    } else {
      const { allocatedExtras } = this;
      allocatedExtras.lingerTimer ??= new Timer(this);
      this.core.context.timers.start(allocatedExtras.lingerTimer, linger);
    }
  }

  private closeLane(lane: Lane): void {
    lane.close();
    if (lane === this.plain) this.plain = undefined;
    else this.extras!.special!.remove(lane as SpecialLane);
  }

  /** `linger` is over, as it may be for many streams in one moment. */
  onTimer(): void {
    this.core.massEvents.after(() => {
      if (this.members === 0 && !this.pinned && !this.extras!.lingerTimer!.active) this.close();
    });
  }

  /** The stream is not recorded any more, and ends if it has no subscriber. */
  unpin(): void {
    this.allocatedExtras.pinned = false;
    if (this.members === 0) this.close();
  }

  /** Accepts one request of a member, with what it gets of the history (rules 2 and 9). */
  answer(member: StreamMember, request: number, start: payload.Start): void {
    this.core.counters.accepted++;
    if (this.extras !== undefined) this.extras.statusAt = -1;
    sendSnapshot(this, member, request, start);
  }

  // ---- upstreams ----

  /**
   * Subscribes at the chosen provider(s), or lets the stream wait for one. `without` is chosen only if no other is up.
   */
  assign(without?: Provider): void {
    for (const provider of this.service.placement?.remoteProviders(this) ?? this.service.choose(this, without)) {
      if (this.upstreamOf(provider) === undefined) this.append(new Upstream(this, provider));
    }
    const { unserved, owner } = this.service;
    if (this.upstream === undefined) {
      const { size } = unserved;
      if (unserved.add(this).size > size && this.status === 'pending') owner.streamWaits(this);
    } else if (unserved.size > 0 && unserved.delete(this) && this.lastNotice !== '') owner.streamWaits(this);
  }

  /** The provider is up and has no handler for the code. */
  upstreamWaits(): void {
    if (this.status === 'pending') this.service.owner.streamWaits(this);
  }

  /**
   * What its requests wait for: somebody who provides the code, or, once they were told that there is nobody, an answer
   * of the provider that came then. That a provider takes its time is nothing to talk about otherwise.
   */
  get missing(): Missing {
    if (this.status !== 'pending' || this.members === 0) return '';
    for (let each = this.upstream; each !== undefined; each = each.sibling) {
      if (each.state !== 'waiting') return this.lastNotice === '' ? '' : 'TIMEOUT';
    }
    return 'NOT_PROVIDED';
  }

  private append(upstream: Upstream): void {
    let last = this.upstream;
    while (last?.sibling !== undefined) last = last.sibling;
    if (last === undefined) this.upstream = upstream;
    else last.sibling = upstream;
  }

  /** The upstreams in the order in which they were chosen. */
  get upstreams(): Upstream[] {
    const list: Upstream[] = [];
    for (let each = this.upstream; each !== undefined; each = each.sibling) list.push(each);
    return list;
  }

  /** Whether the stream has an upstream. */
  get served(): boolean {
    return this.upstream !== undefined;
  }

  get hasLiveUpstream(): boolean {
    return this.upstreams.some(({ state }) => state === 'live');
  }

  upstreamOf(provider: Provider): Upstream | undefined {
    let upstream = this.upstream;
    while (upstream !== undefined && upstream.provider !== provider) upstream = upstream.sibling;
    return upstream;
  }

  /** Closes an upstream, and tells subscribers nothing. */
  leaveUpstream(upstream: Upstream, cancel: boolean): void {
    if (this.upstream === upstream) this.upstream = upstream.sibling;
    for (let each = this.upstream; each !== undefined; each = each.sibling) {
      if (each.sibling === upstream) each.sibling = upstream.sibling;
    }
    upstream.sibling = undefined;
    upstream.close(cancel);
  }

  /** The provider of an upstream answered, for the first time or after a silence. */
  upstreamLive(upstream: Upstream): void {
    const first = this.status === 'pending';
    const boundary = this.generation !== upstream.generation;
    const wasStale = this.status === 'stale';
    this.setStatus('live', '');
    this.generation = upstream.generation;
    if (first) this.answerPending();
    // rule 7: a new generation begins with a marked boundary
    else if (boundary || wasStale) this.sendStatus(boundary ? 'new generation' : 'provider answers');
  }

  /** Rule 7 where the upstream stays: another dispatcher has a new generation, or the sequences are another owner's. */
  markBoundary(): void {
    if (this.status !== 'live' || !this.hasLiveUpstream || this.extras?.statusAt === this.messagesIn) return;
    this.sendStatus('new generation');
  }

  private answerPending(): void {
    this.plain?.answerPending();
    if (this.extras?.special !== undefined) for (const lane of this.extras.special.all()) lane.answerPending();
  }

  upstreamStale(upstream: Upstream, reason: string): void {
    if (!this.hasLiveUpstream) this.becomeStale(reason, upstream.provider.label);
    // another provider replaces a silent one
    if (this.service.sendHandler.joins || !this.service.hasOther(this, upstream.provider)) return;
    this.leaveUpstream(upstream, true);
    this.assign(upstream.provider);
  }

  /** Another provider has come: it takes over from those that are silent. */
  leaveBusy(): void {
    for (let each = this.upstream; each !== undefined; ) {
      const next = each.sibling;
      if (each.provider.busy) each.providerBusy();
      each = next;
    }
  }

  /** Nobody answers. @param provider who did: his label */
  becomeStale(reason: string, provider: string): void {
    if (this.status !== 'live') return;
    this.service.silent = provider;
    this.setStatus('stale', reason);
    this.service.totals.becameStale++;
    this.sendStatus(reason);
  }

  private setStatus(status: StreamStatus, reason: string): void {
    if (this.status === status) return;
    const { totals } = this.service;
    const now = this.core.roughNow();
    totals.leave(this, now);
    this.status = status;
    this.since = now;
    this.reason = reason;
    totals.enter(this);
  }

  private sendStatus(reason: string): void {
    if (this.extras !== undefined) this.extras.statusAt = this.messagesIn;
    const bytes = payload.status.encode({ state: this.status, reason });
    for (const lane of this.allLanes()) {
      lane.flush();
      const { code, generation, sequence } = this;
      const message = singleMessage({ type: Type.STATUS, code, line: lane.line, generation, sequence }, bytes);
      for (const member of lane.members) if (member.answered) member.sendControl(message);
    }
  }

  /** The provider is gone or does not serve the code any more. Another one is chosen, or the stream waits for one. */
  upstreamLost(upstream: Upstream, reason: string): void {
    // one that withdrew the code may still have handlers that serve it; one that is gone gets nothing
    this.leaveUpstream(upstream, true);
    if (this.upstream === undefined) this.becomeStale(reason, upstream.provider.label);
    this.assign(upstream.provider.up ? upstream.provider : undefined);
  }

  /** A provider ended its subscription. The stream ends with the last one, and with any final response (rule 10). */
  upstreamEnded(upstream: Upstream, ending: Ending, final = false): void {
    this.leaveUpstream(upstream, false);
    if (final || this.upstream === undefined) this.end(ending);
  }

  // ---- responses ----

  /**
   * Takes a run of responses of a current upstream: writes their sequences in place, and delivers them to all lanes.
   */
  receive(buffer: Uint8Array, start: number, end: number, count: number): void {
    for (let at = start; at < end; at += readU32(buffer, at)) writeU53(buffer, at + OFFSET.sequence, ++this.sequence);
    const { totals, definition, owner } = this.service;
    totals.received += count;
    totals.receivedBytes += end - start;
    if (definition.record !== undefined && this.status !== 'pending') owner.record(this, buffer, start, end);
    this.deliver(buffer, start, end, count);
  }

  /** Retains a run of numbered responses for late subscribers and delivers it to all lanes. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.history !== undefined) {
      const forgotten = this.history.add(buffer, start, end);
      if (forgotten > 0) this.service.keysForgotten(this, forgotten);
    }
    // another dispatcher sends what it keeps before the requests are answered: they read it from the history
    if (this.status === 'pending') return;
    this.plain?.deliver(buffer, start, end, count);
    this.extras?.special?.deliver(buffer, start, end, count);
  }

  /**
   * Responses were lost on their way from another dispatcher. They count as responses that nobody got, so that those who are
   * away hear of them when they resume. @param count 0: nobody knows how many @param last sequence of the last one
   */
  upstreamMissed(count: number, last = this.sequence + Math.max(1, count)): void {
    const { code } = this;
    const first = this.sequence + 1;
    this.sequence = last;
    if (this.history !== undefined) this.history.dropped = last;
    this.service.totals.forgotten += count;
    for (const lane of this.allLanes()) {
      lane.flush();
      // how many of them a filter would have let through is not known
      const gap = { count: lane.consecutive ? count : 0, first, last, reason: 'history' };
      const message = singleMessage({ type: Type.GAP, code, line: lane.line }, payload.gap.encode(gap));
      for (const member of lane.members) {
        if (member.tally?.away) member.tally.count++;
        else if (member.answered) member.sendControl(message);
      }
    }
  }

  /**
   * The provider has sent all that it has of the stream, so the other keys are those of a provider before it. Where several
   * answer, nobody knows whose they are, and they stay.
   */
  upstreamLoaded({ generation }: Upstream): void {
    if (this.history === undefined || this.service.sendHandler.joins || generation !== this.generation) return;
    const { allocatedExtras } = this;
    allocatedExtras.outdatedKeys ??= new OutdatedKeys(this);
    allocatedExtras.outdatedKeys.loaded(generation);
  }

  // ---- the end ----

  /** Ends the stream and notifies all its subscribers (rules 2 and 10). */
  end(ending: Ending): void {
    for (const lane of [...this.allLanes()]) {
      lane.flush();
      const message = this.endMessage(lane, ending);
      for (const member of [...lane.members]) this.remove(member, ending, message);
    }
    // without members the stream may still linger
    this.close();
  }

  /** Ends the stream for one subscriber. */
  endFor(member: StreamMember, ending: Ending): void {
    member.lane.flush();
    this.remove(member, ending, this.endMessage(member.lane, ending));
  }

  private endMessage({ line }: Lane, ending: Ending): Uint8Array {
    const { code, generation, sequence } = this;
    return singleMessage({ type: Type.END, code, line, generation, sequence }, payload.end.encode(ending));
  }

  private remove(member: StreamMember, ending: Ending, message: Uint8Array): void {
    member.peer.refusePending(member, ending);
    if (member.answered) member.sendControl(message);
    member.peer.detach(member);
  }

  /** Removes the stream, its line and its upstreams (rule 12). */
  close(): void {
    if (this.core.lines.get(this.line) !== this) return;
    this.core.lines.release(this.line);
    if (this.extras?.lingerTimer !== undefined) this.core.context.timers.stop(this.extras.lingerTimer);
    this.extras?.outdatedKeys?.stop();
    this.extras?.special?.close();
    for (const upstream of this.upstreams) this.leaveUpstream(upstream, true);
    this.service.unserved.delete(this);
    this.service.owner.streamClosed(this);
  }
}

function isPlain(options: LaneOptions): boolean {
  return options.filter === undefined && options.returnHandler === BROADCAST && options.variant === '';
}
