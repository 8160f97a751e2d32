import { OFFSET, type payload, readU32, type TimerOwner, writeU53 } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { Provider } from '../providers/provider.js';
import { type Ending, type Missing, Upstream, type UpstreamOwner } from '../providers/upstream.js';
import { AnswerLog } from './answers/answer-log.js';
import { hasDeclaredRun, isAbandoned, servesCalls } from './answers/call-rules.js';
import { abandon, closeAbandoned } from './answers/declared-calls.js';
import { type Command, mayAssign } from './commands/command.js';
import type { KeyedCall } from './commands/keyed-call.js';
import { endAll, loadMessage } from './delivery/announcements.js';
import { BROADCAST, Lane, type LaneOptions, laneKey, type SpecialLane } from './delivery/lane.js';
import type { StreamMember } from './delivery/member.js';
import { TableBatch } from './delivery/new-keys.js';
import { sendSnapshot, startsLoading } from './delivery/snapshot.js';
import { SpecialLanes } from './delivery/special-lanes.js';
import { holdTime, Linger, lingerTime } from './linger.js';
import { requestAccepted } from './outcomes/request-progress.js';
import type { StreamClusterState } from './placement.js';
import { beginPush } from './pushed.js';
import { Completeness } from './retained/completeness.js';
import type { History, Replaced } from './retained/history.js';
import { OutdatedKeys } from './retained/outdated-keys.js';
import type { ResponseSource } from './retained/response-source.js';
import { createHistory } from './retained/retention.js';
import type { Service } from './services.js';
import { CONTINUOUS, Continuity } from './status/continuity.js';
import type { Failover } from './status/failover.js';
import { missingOf } from './status/notices.js';
import { type OutageWatch, watchOutage } from './status/outage.js';
import type { SourceHealth } from './status/source-health.js';
import type { StreamStatus } from './status/stream-status.js';
import type { ParallelCalls } from './undeclared/parallel-calls.js';

/** Rarely used stream state, allocated lazily to keep typical streams small. */
class StreamExtras {
  /** Code of the last NOTICE sent to the stream's pending subscribers. */
  lastNotice: Missing = '';
  /** The same for the subscribers that are dispatchers. */
  lastRelayNotice: Missing = '';
  failover: Failover | undefined = undefined;
  outage: OutageWatch | undefined = undefined;
  /** True while the stream is recorded, which keeps it open without subscribers. */
  pinned = false;
  isAskedForRemovals = false;
  isDetached = false;
  isPushed = false;
  execution = '';
  command: Command | undefined = undefined;
  keyedCall: KeyedCall | undefined = undefined;
  trace: payload.Trace | undefined = undefined;
  parallel: ParallelCalls | undefined = undefined;
  /** Whether the service's params schema has changed since the stream's params were completed. */
  hasOlderParams = false;
  special: SpecialLanes | undefined = undefined;
  linger: Linger | undefined = undefined;
  outdatedKeys: OutdatedKeys | undefined = undefined;
  answerLog: AnswerLog | undefined = undefined;
  continuity: Continuity | undefined = undefined;
  /**
   * The stream's response count when STATUS was last sent, used to avoid sending the same STATUS twice. Reset to -1
   * when a subscriber joins.
   */
  statusAt = -1;
  cluster: StreamClusterState | undefined = undefined;
  batch: TableBatch | undefined = undefined;
}

/** One distinct request (service code and params) with its subscribers and upstream subscriptions (protocol rule 1). */
export class Stream implements TimerOwner, UpstreamOwner {
  readonly line: number;
  /** Only `updateStatus` changes `status`, `since` and `reason`. */
  status: StreamStatus = 'pending';
  /** Time of the last status change, in whole ms, because V8 stores small integers without a heap allocation. */
  since: number;
  reason = '';
  /**
   * Sequence number of the last response. The numbering continues when the stream is resubscribed or fails over to
   * another provider.
   */
  sequence = 0;
  /** ID (generation) of the upstream subscription that most recently became live. */
  generation = 0;
  /** @internal Whether the request has ever left the queue of a provider, relay or node. */
  wasRequested = false;
  messagesOut = 0;
  members = 0;
  history: History | undefined = undefined;
  /** Undefined if the stream has never retained responses. */
  completeness: Completeness | undefined = undefined;
  /** Head of the linked list of upstream subscriptions. Most streams have exactly one. */
  private upstream: Upstream | undefined = undefined;
  /** @internal Determines `localEpoch`. A stream that repeats a run takes that of the run's first stream. */
  serial: number;
  /**
   * The subscribers that have no filter and receive every response. They share the provider's messages without a copy.
   */
  private plain: Lane | undefined = undefined;
  private extras: StreamExtras | undefined = undefined;

  constructor(
    public service: Service,
    readonly code: number,
    /** The stream's params, with one character per byte. */
    readonly params: string,
  ) {
    const { core, definition } = service;
    this.line = core.lines.allocate(this);
    this.serial = core.nextStreamSerial();
    this.since = core.roughNow();
    this.history = createHistory(definition.keep, definition.limits.maxKept, 0);
    this.history?.chargeTo(service.totals);
    if (this.history !== undefined) this.ensureCompleteness();
    if (service.answers !== undefined) this.beginAnswer();
  }

  get core(): Core {
    return this.service.core;
  }

  /**
   * ID of the stream's sequence numbering. Sequence numbers are comparable only within one epoch. The bytes are in a
   * shared buffer and are valid until any stream's epoch is read.
   */
  get epoch(): Uint8Array {
    return this.service.placement?.history.epochOf(this) ?? this.localEpoch;
  }

  /** Like `epoch`, but it also differs between the nodes of a cluster, and after a node has reopened the stream. */
  get localEpoch(): Uint8Array {
    return this.core.epoch(this.serial);
  }

  get lastNotice(): Missing {
    return this.extras === undefined ? '' : this.extras.lastNotice;
  }

  set lastNotice(missing: Missing) {
    this.ensureExtras().lastNotice = missing;
  }

  get lastRelayNotice(): Missing {
    return this.extras === undefined ? '' : this.extras.lastRelayNotice;
  }

  set lastRelayNotice(missing: Missing) {
    this.ensureExtras().lastRelayNotice = missing;
  }

  get hasNotice(): boolean {
    return this.lastNotice !== '' || this.lastRelayNotice !== '';
  }

  get statusAt(): number {
    return this.extras === undefined ? -1 : this.extras.statusAt;
  }

  set statusAt(count: number) {
    if (this.extras !== undefined) this.extras.statusAt = count;
  }

  get isClosed(): boolean {
    return this.core.lines.get(this.line) !== this;
  }

  /** The health of the source behind the providers. Undefined until there is something to track. */
  get source(): SourceHealth | undefined {
    const { sources } = this.service;
    return sources.size === 0 ? undefined : sources.get(this);
  }

  /** Whether the stream is stale because of its source. Only `failoverAfter` moves such a stream. */
  get isSourceStale(): boolean {
    return this.source?.isCause === true;
  }

  get pinned(): boolean {
    return this.extras?.pinned === true;
  }

  /** Keeps the stream open without subscribers, for recording. */
  pin(): void {
    this.ensureExtras().pinned = true;
    this.linger?.stop();
  }

  /** @internal */
  get hasOlderParams(): boolean {
    return this.extras?.hasOlderParams === true;
  }

  set hasOlderParams(hasOlderParams: boolean) {
    this.ensureExtras().hasOlderParams = hasOlderParams;
  }

  /** Whether the stream serves only the subscribers that it has. Equal requests then open another stream. */
  get isDetached(): boolean {
    return this.extras?.isDetached === true;
  }

  set isDetached(isDetached: boolean) {
    this.ensureExtras().isDetached = isDetached;
  }

  /** @internal Whether this dispatcher takes the stream's posts, which counts as a live upstream subscription. */
  get isPushed(): boolean {
    return this.extras?.isPushed === true;
  }

  set isPushed(isPushed: boolean) {
    if (isPushed !== this.isPushed) this.ensureExtras().isPushed = isPushed;
  }

  /** The key that sets the stream's calls apart from others with equal params, or an empty string. */
  get execution(): string {
    return this.extras?.execution ?? '';
  }

  set execution(execution: string) {
    this.ensureExtras().execution = execution;
  }

  /** @internal */
  get command(): Command | undefined {
    return this.extras?.command;
  }

  set command(command: Command | undefined) {
    this.ensureExtras().command = command;
  }

  /** @internal */
  get keyedCall(): KeyedCall | undefined {
    return this.extras?.keyedCall;
  }

  set keyedCall(keyedCall: KeyedCall | undefined) {
    this.ensureExtras().keyedCall = keyedCall;
  }

  /** @internal The trace context of the request that opened the stream. */
  get trace(): payload.Trace | undefined {
    return this.extras?.trace;
  }

  set trace(trace: payload.Trace | undefined) {
    this.ensureExtras().trace = trace;
  }

  /** @internal The calls of the stream's request, once one of them has outlasted a caller. */
  get parallel(): ParallelCalls | undefined {
    return this.extras?.parallel;
  }

  set parallel(parallel: ParallelCalls | undefined) {
    this.ensureExtras().parallel = parallel;
  }

  private ensureExtras(): StreamExtras {
    this.extras ??= new StreamExtras();
    return this.extras;
  }

  /** The stream's cluster state, created on first use. Undefined in a standalone dispatcher. */
  get cluster(): StreamClusterState | undefined {
    const { placement } = this.service;
    if (placement !== undefined) this.ensureExtras().cluster ??= placement.createState(this);
    return this.extras?.cluster;
  }

  /** Number of subscribers, not counting other cluster nodes. */
  get subscribers(): number {
    return this.members - (this.extras?.cluster?.nodes.length ?? 0);
  }

  get messagesIn(): number {
    return this.sequence - (this.extras?.cluster?.skipped ?? 0);
  }

  // ---- Lanes and members ----

  /** Returns the lane (the subscribers with equal options) for the given options, if one exists. */
  findLane(options: LaneOptions): Lane | undefined {
    return isPlain(options) ? this.plain : this.laneByKey(laneKey(options));
  }

  laneByKey(key: string): SpecialLane | undefined {
    return this.extras?.special?.find(key);
  }

  /**
   * Returns the lane (the subscribers with equal options) for the given options, creating it if necessary.
   * @throws TrunklineError HANDLER_FAILED if the return handler fails to initialize.
   */
  lane(options: LaneOptions): Lane {
    if (isPlain(options)) {
      this.plain ??= new Lane(this, options);
      return this.plain;
    }
    const extras = this.ensureExtras();
    extras.special ??= new SpecialLanes(this);
    return extras.special.get(options);
  }

  get specialLanes(): SpecialLanes | undefined {
    return this.extras?.special;
  }

  get laneCount(): number {
    return (this.plain === undefined ? 0 : 1) + (this.extras?.special?.size ?? 0);
  }

  /** @internal A copy of `allLanes`, for a caller that closes lanes. */
  get lanes(): Lane[] {
    return this.plain !== undefined && this.laneCount === 1 ? [this.plain] : [...this.allLanes()];
  }

  *allLanes(): Generator<Lane> {
    if (this.plain !== undefined) yield this.plain;
    if (this.extras?.special !== undefined) yield* this.extras.special.all();
  }

  join(member: StreamMember): void {
    member.lane.add(member);
    this.count(member, 1);
    this.extras?.linger?.stop();
  }

  /** Updates the subscriber counts. Returns true if the subscriber is another cluster node rather than a client. */
  private count(member: StreamMember, change: 1 | -1): boolean {
    this.members += change;
    member.peer.streams?.count(this, change);
    if (this.cluster?.countMember(member, change)) return true;
    this.service.subscribers += change;
    return false;
  }

  /**
   * Removes a subscriber. After the last subscriber leaves, the stream stays open for the service's `linger` time
   * (protocol rule 8).
   */
  leave(member: StreamMember): void {
    const { lane } = member;
    // A subscriber from a lost session may already have been removed when the stream closed.
    if (member.index < 0) return;
    lane.remove(member);
    if (lane.size === 0) this.closeLane(lane);
    if (member.counter?.disconnected !== true) this.left(member);
  }

  /**
   * Decrements the subscriber count. If no subscriber remains, closes the stream now or after the service's `linger`
   * time.
   */
  left(member: StreamMember): void {
    const isNode = this.count(member, -1);
    const hold = holdTime(this, member, isNode);
    if (hold > 0) this.ensureLinger().hold(hold);
    this.linger?.left(member);
    if (this.members === 0 && !this.pinned) {
      const linger = Math.max(lingerTime(this, member, isNode), this.extras?.linger?.heldFor ?? 0);
      if (servesCalls(this)) abandon(this, member);
      else if (linger === 0 || this.status === 'pending') this.closeIfUnused();
      else this.ensureLinger().start(linger, member);
    }
    this.parallel?.review();
  }

  /** @internal */
  closeIfUnused(): void {
    if (this.members > 0 || this.pinned || this.linger?.active) return;
    if (hasDeclaredRun(this)) this.ensureLinger().keep();
    else if (this.parallel === undefined) this.close();
    else this.parallel.closeUnlessKept(this);
  }

  get linger(): Linger | undefined {
    return this.extras?.linger;
  }

  ensureLinger(): Linger {
    const extras = this.ensureExtras();
    extras.linger ??= new Linger(this);
    return extras.linger;
  }

  private closeLane(lane: Lane): void {
    lane.close();
    if (lane === this.plain) this.plain = undefined;
    else this.extras!.special!.remove(lane as SpecialLane);
  }

  /**
   * Closes a stream that has had no subscribers for the `linger` time. The work is time-sliced, because many streams
   * can expire at once.
   */
  onTimer(): void {
    this.core.bulkTasks.after(() => {
      const linger = this.linger!;
      if (this.members === 0 && !this.pinned && !linger.active && !this.isClosed && !linger.extend())
        this.closeIfUnused();
    });
  }

  /** Ends recording, and closes the stream if it has no subscribers. */
  unpin(): void {
    this.ensureExtras().pinned = false;
    if (this.members === 0) this.close();
  }

  /**
   * Accepts one request of a subscriber and sends the retained responses that it asked for (protocol rules 2 and 9).
   */
  answer(member: StreamMember, request: number, start: payload.Start, isDuplicate = false): void {
    this.core.counters.accepted++;
    this.statusAt = -1;
    member.advance(request, requestAccepted);
    sendSnapshot(member, request, start, isDuplicate);
    this.extras?.cluster?.accepted(member, start);
    const { completeness } = this;
    if (completeness?.obstacle && member.takesLoad) member.sendControl(loadMessage(member.lane, completeness.phase));
    if (completeness?.isLoading !== false) return;
    if (startsLoading(member)) member.sendControl(loadMessage(member.lane, completeness.phase));
    if (member.takesLoad) completeness.refill();
  }

  /** Accepts the requests that were waiting for the stream's first status. */
  answerPending(): void {
    this.plain?.answerPending();
    if (this.extras?.special !== undefined) for (const lane of this.extras.special.all()) lane.answerPending();
  }

  // ---- Upstream subscriptions ----

  /**
   * Subscribes at the chosen providers, or marks the stream as waiting for a provider. The providers in `without`
   * are used only if no other is available. A new stream whose answer is cached completes and closes instead.
   */
  assign(without?: readonly Provider[]): void {
    const { command } = this;
    if ((command !== undefined || this.service.definition.serves === 'commands') && !mayAssign(this)) return;
    if (isAbandoned(this)) {
      closeAbandoned(this);
      return;
    }
    const remote = this.service.placement?.remoteProviders(this);
    if (remote === undefined && this.service.definition.push) {
      beginPush(this);
      return;
    }
    this.isPushed = false;
    if (remote !== undefined) this.source?.cancelRetry();
    else if (this.source?.isBackingOff || this.service.answers?.serve(this)) return;
    for (const provider of remote ?? this.service.choose(this, without)) {
      if (this.upstreamOf(provider) === undefined) this.append(new Upstream(this, provider));
      if (command !== undefined) break;
    }
    const { unserved, owner } = this.service;
    if (this.upstream === undefined) {
      const { size } = unserved;
      if (unserved.add(this).size > size && this.status === 'pending') owner.streamWaits(this);
    } else {
      if (unserved.size > 0) unserved.delete(this);
      if (this.hasNotice || this.upstream.provider.busy) this.reviewNotice();
    }
    watchOutage(this);
  }

  /** Schedules a check of whether the subscribers of a pending stream need a notice. */
  reviewNotice(): void {
    if (this.status === 'pending') this.service.owner.streamWaits(this);
  }

  /** The reason to report to subscribers whose requests are still pending. */
  get missing(): Missing {
    return missingOf(this, this.lastNotice);
  }

  private append(upstream: Upstream): void {
    let last = this.upstream;
    while (last?.sibling !== undefined) last = last.sibling;
    if (last === undefined) this.upstream = upstream;
    else last.sibling = upstream;
    this.service.totals.reviewOrigin(this);
  }

  /** The stream's upstream subscriptions, oldest first. */
  get upstreams(): Upstream[] {
    const list: Upstream[] = [];
    for (let each = this.upstream; each !== undefined; each = each.sibling) list.push(each);
    return list;
  }

  /** Whether the stream has an upstream subscription. */
  get served(): boolean {
    return this.upstream !== undefined || this.isPushed;
  }

  get hasLiveUpstream(): boolean {
    for (let each = this.upstream; each !== undefined; each = each.sibling) if (each.state === 'live') return true;
    return this.isPushed;
  }

  upstreamOf(provider: Provider): Upstream | undefined {
    let upstream = this.upstream;
    while (upstream !== undefined && upstream.provider !== provider) upstream = upstream.sibling;
    return upstream;
  }

  /** Closes an upstream subscription without notifying subscribers. */
  leaveUpstream(upstream: Upstream, cancel: boolean): void {
    if (this.upstream === upstream) this.upstream = upstream.sibling;
    for (let each = this.upstream; each !== undefined; each = each.sibling) {
      if (each.sibling === upstream) each.sibling = upstream.sibling;
    }
    upstream.sibling = undefined;
    this.service.totals.reviewOrigin(this);
    this.failover?.left(upstream);
    upstream.close(cancel);
    this.source?.report(upstream, undefined);
    this.completeness?.left(upstream);
  }

  /** Whether another cluster node owns the stream and assigns its sequence numbers. */
  get isNumberedElsewhere(): boolean {
    return this.service.placement?.isRemote(this.upstream?.provider) === true;
  }

  /** @internal The search for a provider that can serve the stream, while there is one. */
  get failover(): Failover | undefined {
    return this.extras?.failover;
  }

  set failover(failover: Failover | undefined) {
    this.ensureExtras().failover = failover;
  }

  /** @internal */
  get outage(): OutageWatch | undefined {
    return this.extras?.outage;
  }

  /** @internal */
  set outage(outage: OutageWatch | undefined) {
    this.ensureExtras().outage = outage;
  }

  // ---- Responses ----

  /** Receives consecutive responses from a provider, writes their sequence numbers in place, and delivers them. */
  receive(buffer: Uint8Array, start: number, end: number, count: number): void {
    const { totals, definition, owner } = this.service;
    totals.received += count;
    totals.receivedBytes += end - start;
    if (this.extras?.command?.holdsBack(buffer, start, end)) return;
    for (let at = start; at < end; at += readU32(buffer, at)) writeU53(buffer, at + OFFSET.sequence, ++this.sequence);
    if (definition.record !== undefined && this.status !== 'pending') owner.record(this, buffer, start, end);
    this.deliver(buffer, start, end, count);
  }

  /** Retains numbered responses for late subscribers and delivers them to all current subscribers. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    const { history, extras, service } = this;
    extras?.answerLog?.add(buffer, start, end, count, service.definition.limits.maxKept);
    extras?.parallel?.received(this, buffer, start, end);
    extras?.keyedCall?.received(buffer, start, end);
    const tracksKeys = extras !== undefined && (extras.isAskedForRemovals || extras.special?.tracksKeys === true);
    const replaced: Replaced | undefined = tracksKeys && this.isTable ? [] : undefined;
    const forgotten = history?.add(buffer, start, end, this.core.memory.retained, replaced) ?? 0;
    if (forgotten > 0) service.keysForgotten(this, forgotten);
    // While the stream is pending, only retain the responses. They are the snapshot from an upstream dispatcher, and
    // local subscribers receive the retained copies once their requests are accepted.
    if (this.status === 'pending') return;
    if (replaced !== undefined) extras!.batch = new TableBatch(buffer, start, replaced);
    this.plain?.deliver(buffer, start, end, count);
    extras?.special?.deliver(buffer, start, end, count, replaced);
    if (replaced !== undefined) extras!.batch = undefined;
    this.completeness?.received();
  }

  /** The responses that are being delivered to tables. */
  get batch(): TableBatch | undefined {
    return this.extras?.batch;
  }

  /** Whether the stream retains the last response per key. */
  get isTable(): boolean {
    return this.history?.keep.mode === 'lastPerKey';
  }

  /** Whether a table, here or at a subscriber, depends on tombstones for the values that leave an upstream filter. */
  get needsRemovals(): boolean {
    return this.isTable || this.isAskedForRemovals;
  }

  get isAskedForRemovals(): boolean {
    return this.extras?.isAskedForRemovals === true;
  }

  askForRemovals(): void {
    this.ensureExtras().isAskedForRemovals = true;
  }

  /** Whether the stream has had a response, here or at an upstream dispatcher. */
  get hasBegun(): boolean {
    return this.messagesIn > 0 || this.continuity.hasJoinedLate;
  }

  /** The responses of the current run, if this or an upstream dispatcher has the service option `cache`. */
  get answerLog(): AnswerLog | undefined {
    return this.extras?.answerLog;
  }

  /** Starts an empty answer, in place of the current one. */
  beginAnswer(): AnswerLog {
    const extras = this.ensureExtras();
    extras.answerLog?.close();
    const { core, service, params } = this;
    extras.answerLog = new AnswerLog(core.memory.cache, service, params.length, service.answers);
    return extras.answerLog;
  }

  /** The earlier responses that a new subscriber receives. */
  get responseSource(): ResponseSource | undefined {
    return this.answerLog?.isWhole ? this.answerLog : this.history;
  }

  get continuity(): Readonly<Continuity> {
    return this.extras?.continuity ?? CONTINUOUS;
  }

  ensureContinuity(): Continuity {
    const extras = this.ensureExtras();
    extras.continuity ??= new Continuity();
    return extras.continuity;
  }

  ensureCompleteness(): Completeness {
    this.completeness ??= new Completeness(this);
    return this.completeness;
  }

  /** Whether the keys that a provider has not sent again are about to be deleted. */
  get isDeletingKeys(): boolean {
    return this.extras?.outdatedKeys?.isWaiting === true;
  }

  ensureOutdatedKeys(): OutdatedKeys {
    const extras = this.ensureExtras();
    extras.outdatedKeys ??= new OutdatedKeys(this);
    return extras.outdatedKeys;
  }

  // ---- Ending ----

  /** Ends the stream and notifies all its subscribers (protocol rules 2 and 10). */
  end(ending: Ending): void {
    endAll(this, this.command?.ended(ending) ?? ending);
    // Close the stream now. Otherwise it would stay open without subscribers for the `linger` time.
    this.close();
  }

  /** Closes the stream and its upstream subscriptions, and frees the stream's ID for reuse (protocol rule 12). */
  close(): void {
    if (this.isClosed) return;
    this.core.lines.release(this.line);
    this.extras?.linger?.stop();
    this.extras?.outdatedKeys?.stop();
    this.completeness?.close();
    this.history?.report(this.core.memory.retained, 0);
    this.extras?.special?.close();
    while (this.upstream !== undefined) this.leaveUpstream(this.upstream, true);
    this.service.relayedRuns.closed(this);
    this.answerLog?.close();
    this.source?.close();
    this.failover?.close();
    this.outage?.close();
    this.service.sources.delete(this);
    this.service.unserved.delete(this);
    this.service.owner.streamClosed(this);
    this.parallel?.remove(this);
  }
}

function isPlain(options: LaneOptions): boolean {
  return options.filter === undefined && options.returnHandler === BROADCAST && options.variant === '';
}
