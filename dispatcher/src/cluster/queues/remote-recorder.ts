import {
  HEADER_BYTES,
  hasGoodHeaders,
  joinBytes,
  knownCode,
  OFFSET,
  readU32,
  Timer,
  type TimerOwner,
  TrunklineError,
  writeU32,
} from '@trunkline/proto/internal';
import { sleep } from '../../core/waiting.js';
import type { PublishRefusal } from '../../queues/index.js';
import type { RecordDefinition } from '../../routing/service.js';
import type {
  LossReason,
  RecordedPost,
  RecordedResponses,
  Recording,
  RemoteRecording,
} from '../../streams/recorder.js';
import type { RecordedRun } from '../../streams/recording-targets.js';
import type { Stream } from '../../streams/stream.js';
import type { ClusterHost } from '../cluster-node.js';
import { spans } from '../membership/owner-table.js';
import type { ClusterOptions, Lease, RecordingBarrier } from '../ports.js';
import { UnreceivedCallError } from '../rpc/node-call-client.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import { unavailableError } from '../rpc/node-session.js';
import type { StreamRouter, UnstoredRecordings } from '../streams/stream-router.js';
import type { LogPosts } from './log-posts.js';
import { PostNumbers } from './post-numbers.js';
import { type BacklogEvents, messagesOf, type RecordedBatch, RecordingBacklog } from './recording-backlog.js';
import { RecordingCatchUp } from './recording-catch-up.js';
import { RecordingOrder } from './recording-order.js';
import { UnstoredPosts } from './unstored-posts.js';

/** Interval at which the homes and owners of the recordings are reviewed, in ms. */
const TICK_MS = 100;
/** Interval at which a stopping home checks whether its own responses are stored, in ms. */
const STOP_POLL_MS = 10;
/** Size up to which buffered responses share one call, in bytes. */
const MAX_RUN = 64 * 1024;

const OVERFLOW = { code: 'DISCONNECTED', message: 'the home node is unavailable, and the buffer for it is full' };
const NO_ROOM = { ...OVERFLOW, code: 'LIMIT_EXCEEDED' };
const CUT_OFF = { code: 'DISCONNECTED', message: 'responses may have been missed while this node had no lease' };
const STOPPED = { code: 'SHUTTING_DOWN', message: 'this node has stopped before the home node stored the responses' };
const EXPIRED = { code: 'TIMEOUT', message: 'the home node has not confirmed the event within the timeout' };

/** The messages of a run that the home has refused, by index. */
type Refusals = [index: number, refusal: PublishRefusal][];

const asRefusal = ({ code, message }: LossReason): PublishRefusal => ({
  // The home may have stored an event that a stopping node gives up.
  code: code === STOPPED.code ? 'DISCONNECTED' : knownCode(code, 'REFUSED'),
  message,
  retryable: true,
});

interface RecorderOptions extends Pick<ClusterOptions, 'lease' | 'maxLinkDelay'> {
  readonly logPosts: LogPosts;
}

/** What this node knows about a fixed home, or about the home of the replicated queues. */
interface Target {
  readonly name: string;
  readonly backlog: RecordingBacklog;
  readonly order: RecordingOrder;
  /** The node that serves it, or undefined while none is reachable. */
  node: string | undefined;
  /** The last time at which it had moved, or was unreachable after having been reached. */
  disturbedAt: number;
  /** The service codes whose newest batch is a waiting marker, with that batch. */
  readonly markers: Map<number, RecordedBatch>;
  /** The batches of the posts that wait for their outcome. */
  readonly posts: Set<RecordedBatch>;
}

/**
 * Carries recorded responses from the node that owns a stream to the home of the target queue. Both keep a configured
 * stream open, so its recording survives the loss of either.
 */
export class RemoteRecorder implements RemoteRecording, UnstoredRecordings, TimerOwner {
  readonly catchUp: RecordingCatchUp;
  buffers: readonly string[] = [];
  private readonly targets = new Map<string, Target>();
  /** The owner of each configured stream that has a provider, and when this node took over from another one. */
  private readonly owners = new WeakMap<Recording, string>();
  private readonly takenAt = new Map<Recording, number>();
  /** The reassignment of streams, and the state of the lease, at the last review of the owners. */
  private reviewed = { change: -1, isAlone: false };
  /** Time after which a node that is shutting down no longer waits for a home, in ms. */
  private deadline = Number.POSITIVE_INFINITY;
  private isClosed = false;
  private readonly lease: number;
  private readonly logPosts: LogPosts;
  private readonly unstored: UnstoredPosts;
  private readonly numbers: PostNumbers;
  /** The batches that a home may have stored without confirming them. */
  private readonly unanswered = new WeakSet<RecordedBatch>();
  private readonly timer = new Timer(this);

  constructor(
    private readonly host: ClusterHost,
    private readonly router: StreamRouter,
    private readonly calls: NodeCalls,
    { lease, maxLinkDelay, logPosts }: RecorderOptions,
  ) {
    this.lease = lease;
    this.logPosts = logPosts;
    this.unstored = new UnstoredPosts(host.core, maxLinkDelay);
    this.numbers = new PostNumbers(host.core.context.random);
    this.catchUp = new RecordingCatchUp(host, router);
    calls.serve('record', (bytes) => this.storeForNode(bytes));
  }

  homeOf(record: RecordDefinition): string | undefined {
    const homes = this.host.homes();
    return record.queue === undefined ? homes.main : homes.of(record.queue);
  }

  get self(): string {
    return this.router.self;
  }

  private targetOf({ queue }: RecordDefinition): Target {
    const name = this.host.homes().assigned(queue) ?? this.router.self;
    return this.targets.get(name) ?? this.addTarget(name);
  }

  private addTarget(name: string): Target {
    const { core } = this.host;
    const events: BacklogEvents = {
      store: (batches) => this.deliver(batches),
      removed: (batch, loss) => {
        target.posts.delete(batch);
        if (target.markers.get(batch.code) === batch) target.markers.delete(batch.code);
        order.removed(batch);
        if (loss !== undefined) this.giveUp(batch, loss);
      },
    };
    const backlog = new RecordingBacklog(events, Math.min(MAX_RUN, core.context.limits.maxMessage));
    const order: RecordingOrder = new RecordingOrder(name, backlog, this.router, () => core.now());
    order.readBarriers();
    const target: Target = {
      name,
      backlog,
      order,
      node: this.reach(name),
      disturbedAt: Number.NEGATIVE_INFINITY,
      markers: new Map(),
      posts: new Set(),
    };
    this.targets.set(name, target);
    return target;
  }

  private reach(name: string): string | undefined {
    const node = this.host.homes().resolve(name);
    return node === this.router.self || this.router.routeTo(node) !== undefined ? node : undefined;
  }

  /**
   * Once responses are dropped, the stream may close. The home then reopens it, and records its current state. Without
   * a lease, another node may be recording it too.
   */
  keepsOpen({ code, params, record }: Recording): boolean {
    return this.router.isHere(code, params) && !this.router.membership.isAlone && !this.targetOf(record).backlog.isFull;
  }

  opensForHome(recording: Recording): boolean {
    const { node, disturbedAt } = this.targetOf(recording.record);
    const isAway = node === undefined && Number.isFinite(disturbedAt);
    return isAway && this.keepsOpen(recording) && this.router.hasProvider(recording.code);
  }

  // ---- Storing ----

  store(stream: Stream, record: RecordDefinition, { messages, writer, release }: RecordedResponses): void {
    const { code, params, firstUpstream } = stream;
    const isDerived = this.router.isRemote(firstUpstream?.provider);
    this.add({ ...this.newBatch(code, record, messages), params, writer, isDerived, release });
  }

  post({ code, params }: Stream, record: RecordDefinition, message: Uint8Array, post: RecordedPost): void {
    const overload = this.unstored.refusal(code, this.linkOf(this.targetOf(record)));
    if (overload !== undefined) {
      post.settle(overload);
      return;
    }
    let isSettled = false;
    const settle: RecordedPost['settle'] = (refusal, mayBeStored) => {
      if (!isSettled) this.unstored.remove(code, message.length, refusal === undefined);
      isSettled = true;
      post.settle(refusal, mayBeStored);
    };
    this.unstored.add(code, message.length);
    const writer = this.numbers.next(code, record);
    this.add({ ...this.newBatch(code, record, [message]), params, writer, post: { deadline: post.deadline, settle } });
  }

  /** Names the far end of the link that a backlog waits for. Posts that wait for an absent home or a handover have none. */
  private linkOf({ node, backlog }: Target): string | undefined {
    if (node === undefined || backlog.state !== 'flowing' || backlog.isBehind || backlog.isHeldBack) return undefined;
    return node === this.router.self ? this.logPosts.slowLink : `node ${node}`;
  }

  mark(code: number, record: RecordDefinition, marker: Uint8Array): void {
    const { backlog, markers } = this.targetOf(record);
    const waiting = backlog.state === 'stalled' ? markers.get(code)?.messages[0] : undefined;
    // A loss that directly follows another adds nothing, so a full backlog stays bounded.
    if (this.isClosed || waiting?.length === HEADER_BYTES) return;
    this.add({ ...this.newBatch(code, record, [marker]), isMarker: true });
  }

  private newBatch(code: number, record: RecordDefinition, messages: readonly Uint8Array[]): RecordedBatch {
    const { revision } = this.router.membership;
    return {
      code,
      params: '',
      record,
      messages,
      writer: undefined,
      isDerived: false,
      isMarker: false,
      post: undefined,
      revision,
      release: undefined,
    };
  }

  private add(batch: RecordedBatch): void {
    const target = this.targetOf(batch.record);
    const { backlog, markers, posts } = target;
    this.follow(target);
    if (backlog.isFull && !batch.isMarker) {
      this.giveUp(batch, batch.post === undefined ? OVERFLOW : NO_ROOM);
      batch.release?.();
      return;
    }
    if (batch.isMarker) markers.set(batch.code, batch);
    else markers.delete(batch.code);
    if (batch.post !== undefined) posts.add(batch);
    backlog.add(batch);
    // An idle backlog has not tried a new home yet.
    if (target.node !== undefined && backlog.batches.size === 1) backlog.resume();
    if (backlog.isFull) this.recordingsChanged();
  }

  private giveUp(batch: RecordedBatch, reason: LossReason): void {
    const { code, messages, isMarker, post } = batch;
    if (post !== undefined) post.settle(asRefusal(reason), this.unanswered.has(batch));
    else if (!isMarker) this.host.recorder.lost(code, messages.length, reason);
  }

  private follow(target: Target): void {
    const { core } = this.host;
    const node = this.reach(target.name);
    const hasLeft = target.node !== undefined && node !== target.node;
    if (hasLeft || (node === undefined && Number.isFinite(target.disturbedAt))) target.disturbedAt = core.now();
    if (hasLeft || node === undefined) target.backlog.stall();
    if (hasLeft) this.recordingsChanged();
    target.node = node;
  }

  private async deliver(batches: readonly RecordedBatch[]): Promise<boolean> {
    const { code, record } = batches[0]!;
    const messages = batches.flatMap(messagesOf);
    const home = this.homeOf(record);
    let refusals: Refusals | undefined;
    const noAnswer = () => {
      for (const batch of batches) this.unanswered.add(batch);
      return false;
    };
    try {
      const isPushed = batches.every(({ post }) => post !== undefined);
      refusals = await (home === undefined
        ? this.storeHere(code, { record, messages, isPushed })
        : this.storeAt(home, code, messages));
    } catch (error) {
      if (error instanceof UnreceivedCallError) return false;
      if ((error as TrunklineError).code === 'DISCONNECTED') return noAnswer();
      for (const batch of batches) this.giveUp(batch, error as TrunklineError);
      return true;
    }
    if (refusals === undefined) return noAnswer();
    const refused = new Map(refusals);
    let index = 0;
    for (const batch of batches) {
      index += messagesOf(batch).length;
      batch.post?.settle(refused.get(index - 1), this.unanswered.has(batch));
    }
    return true;
  }

  private async storeAt(home: string, code: number, messages: readonly Uint8Array[]): Promise<Refusals> {
    const bytes = joinBytes(messages);
    writeU32(bytes, OFFSET.code, code);
    return JSON.parse(new TextDecoder().decode(await this.calls.call(home, 'record', bytes)));
  }

  /** Resolves with undefined if this node is not the home yet, or has ceased to be before the messages were stored. */
  private storeHere(code: number, run: RecordedRun): Promise<Refusals | undefined> {
    const { recorder } = this.host;
    const isHome = () => this.homeOf(run.record) === undefined && !recorder.awaitsBroker(run.record);
    return new Promise((resolve) => {
      if (!isHome()) {
        resolve(undefined);
        return;
      }
      const refusals: Refusals = [];
      recorder.targets.store(run, {
        refused: (index, refusal) => {
          if (!isHome()) resolve(undefined);
          else if (!run.isPushed) recorder.countLoss(code, 1, refusal);
          refusals.push([index, { code: refusal.code, message: refusal.message, retryable: refusal.retryable }]);
        },
        done: () => resolve(refusals),
      });
    });
  }

  /** Stores responses sent by another node. The header of the first response carries the service code. */
  private async storeForNode(bytes: Uint8Array): Promise<Uint8Array> {
    const { registry, core } = this.host;
    const code = readU32(bytes, OFFSET.code);
    const record = registry.recordOf(code);
    const push = registry.service(code)?.definition.push ?? false;
    if (record === undefined)
      throw new TrunklineError('UNKNOWN_SERVICE', `the home node does not record service ${code}`);
    if (!hasGoodHeaders(bytes, bytes.length)) throw new TrunklineError('BATCH_INVALID');
    const messages: Uint8Array[] = [];
    for (let at = 0; at < bytes.length; at += readU32(bytes, at)) {
      messages.push(bytes.subarray(at, at + readU32(bytes, at)));
    }
    const refusals = core.stopping ? undefined : await this.storeHere(code, { record, messages, isPushed: push });
    if (refusals === undefined) throw unavailableError(this.router.self);
    return new TextEncoder().encode(JSON.stringify(refusals));
  }

  // ---- Moves ----

  recordingsChanged(): void {
    this.reviewed.change = -1;
  }

  release(): void {
    for (const { order } of this.targets.values()) order.release();
  }

  barriers(): RecordingBarrier[] {
    return [...this.targets.values()].flatMap(({ name, order: { barrier } }) =>
      barrier === undefined ? [] : { home: name, revision: barrier },
    );
  }

  leaseChanged(): void {
    for (const target of this.targets.values()) {
      this.follow(target);
      target.order.readBarriers();
    }
  }

  /** The backlog of a lost node is unknown, so the first remaining node counts one response per recorded service. */
  nodeLost({ node, codes, barriers = [] }: Lease): void {
    const { router, host } = this;
    if ([...router.membership.nodes.others()].some((other) => other.node !== node && other.node < router.self)) return;
    const message = `responses may have been missed because node ${node} was lost without a handover`;
    for (const { definition } of host.registry.allServices()) {
      const { from, to } = definition;
      if ((definition.record ?? host.registry.recordOf(from)) === undefined) continue;
      const wasServed = spans(codes, from) || codes.some((code) => code >= from && code <= to);
      if (wasServed || barriers.length > 0) host.recorder.suspectLoss(from, { code: 'DISCONNECTED', message });
    }
  }

  onTimer(): void {
    const { core, recorder } = this.host;
    core.context.timers.start(this.timer, TICK_MS);
    const { change, membership } = this.router;
    const hasChanged = this.reviewed.change !== change || this.reviewed.isAlone !== membership.isAlone;
    for (const target of this.targets.values()) this.reviewBacklog(target, hasChanged);
    if (hasChanged) this.reviewOwners();
    this.announceBuffers();
    this.catchUp.review();
    // The home reports a change of owner. It may have missed one within a lease of its own failure or move.
    for (const [recording, at] of this.takenAt) {
      const isUnseen = this.targetOf(recording.record).disturbedAt > at - this.lease;
      if (isUnseen) recorder.moved(recording.code);
      if (isUnseen || core.now() > at + this.lease) this.takenAt.delete(recording);
    }
  }

  private announceBuffers(): void {
    const buffers = [...this.targets.values()].flatMap(({ name, backlog }) => (backlog.isBehind ? name : []));
    if (buffers.join() === this.buffers.join()) return;
    this.buffers = buffers;
    this.router.membership.rewriteLease();
  }

  private reviewBacklog(target: Target, hasChanged: boolean): void {
    const { core, homes } = this.host;
    const { isAlone, nodes } = this.router.membership;
    this.follow(target);
    const { name, node, backlog, order } = target;
    if (hasChanged || isAlone || (backlog.state === 'stalled' && node !== undefined))
      order.dropSuperseded(isAlone && node === undefined);
    if (core.now() >= this.deadline) order.giveUp(STOPPED);
    // The sender of a post that has timed out repeats it.
    for (const batch of target.posts) if (batch.post!.deadline <= core.now()) backlog.discard(batch, EXPIRED);
    order.checkProgress(nodes.get(homes().resolve(name)) !== undefined, this.lease);
    order.readBarriers();
    if (order.awaitsLease) return;
    const [oldest] = backlog.batches;
    // A reload may have given the queue another home.
    if (oldest !== undefined && this.targetOf(oldest.record).node !== undefined) backlog.resume();
  }

  private reviewOwners(): void {
    const { router, owners, host } = this;
    const { isAlone } = router.membership;
    const hasReturned = this.reviewed.isAlone && !isAlone;
    this.reviewed = { change: router.change, isAlone };
    for (const recording of host.recorder.recordings.values()) {
      const { code, params, record } = recording;
      const [before, owner] = [owners.get(recording), router.ownerOf(code, params)];
      this.follow(this.targetOf(record));
      if (before === router.self) {
        const lacksHome = this.targetOf(record).disturbedAt > host.core.now() - this.lease;
        if (hasReturned && lacksHome) host.recorder.suspectLoss(code, CUT_OFF);
        // A home that has just started does not know that the stream had an owner before.
        else if (lacksHome && owner !== before && owner === this.homeOf(record) && owner !== undefined)
          host.recorder.moved(code);
      } else if (before !== undefined && owner === router.self) this.takenAt.set(recording, host.core.now());
      host.recorder.review(recording);
      if (owner === undefined) continue;
      if (router.hasProvider(code)) owners.set(recording, owner);
      else if (owner !== before) owners.delete(recording);
    }
  }

  // ---- Shutdown ----

  /** Limits the wait for the homes to `drain`, because this node begins to hand over its streams. */
  limit(): void {
    this.deadline = this.host.core.now() + this.host.queuesHost.drain();
  }

  /** Whether any service is recorded into a queue or exchange of this node. */
  get recordsLocally(): boolean {
    return [...this.host.registry.allServices()].some(
      ({ definition: { record } }) => record !== undefined && this.homeOf(record) === undefined,
    );
  }

  /** Resolves when this node has released its streams and stored their responses in its own queues, or at the limit. */
  async storedLocally(): Promise<void> {
    const { core } = this.host;
    const { membership, self } = this.router;
    const ownsStreams = () => membership.state === 'leaving' && membership.nodes.get(self)?.lease.share !== 0;
    const isPending = () => ownsStreams() || core.bulkTasks.behind || this.awaitedNodes().includes(self);
    while (core.now() < this.deadline && isPending()) await sleep(core.context.timers, STOP_POLL_MS);
  }

  get isSending(): boolean {
    return this.awaitedNodes().length > 0;
  }

  /** Returns the reachable homes for which this node has a backlog. */
  private awaitedNodes(): string[] {
    return [...this.targets.values()].flatMap(({ node, backlog }) => (backlog.batches.size > 0 ? (node ?? []) : []));
  }

  close(): void {
    this.isClosed = true;
    this.host.core.context.timers.stop(this.timer);
    for (const { backlog } of this.targets.values()) backlog.close(STOPPED);
  }
}
