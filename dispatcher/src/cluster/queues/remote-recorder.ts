import {
  hasGoodHeaders,
  joinBytes,
  OFFSET,
  readU32,
  Timer,
  type TimerOwner,
  TrunklineError,
  writeU32,
} from '@trunkline/proto';
import type { Recording, RemoteRecording } from '../../streams/recorder.js';
import type { Stream } from '../../streams/stream.js';
import type { RecordDefinition } from '../../table/service.js';
import type { ClusterHost } from '../cluster-node.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import { unavailableError } from '../rpc/node-session.js';
import type { StreamRouter } from '../streams/stream-router.js';
import { type RecordedBatch, RecordingBacklog } from './recording-backlog.js';

/** Interval at which the homes and owners of the recordings are reviewed, in ms. */
const TICK_MS = 100;
/** Maximum size of the responses that wait for one home, in bytes. */
const MAX_BACKLOG = 16 * 1024 * 1024;

const OVERFLOW = { code: 'DISCONNECTED', message: 'the home node is unavailable, and the buffer for it is full' };
const SUPERSEDED = {
  code: 'DISCONNECTED',
  message: 'the home node is unavailable, and another node may own the stream now',
};
const STOPPED = { code: 'SHUTTING_DOWN', message: 'this node has stopped before the home node stored the responses' };

/** What this node knows about a fixed home, or about the home of the replicated queues. */
interface Target {
  readonly name: string;
  readonly backlog: RecordingBacklog;
  /** The node that serves it, or undefined while none is reachable. */
  node: string | undefined;
  /** The last time at which it had moved, or was unreachable after having been reached. */
  disturbedAt: number;
}

/**
 * Carries recorded responses from the node that owns a stream to the home of the target queue. Both keep a configured
 * stream open, so its recording survives the loss of either.
 */
export class RemoteRecorder implements RemoteRecording, TimerOwner {
  private readonly targets = new Map<string, Target>();
  /** The owner of each configured stream that has a provider, and when this node took over from another one. */
  private readonly owners = new WeakMap<Recording, string>();
  private readonly takenAt = new Map<Recording, number>();
  /** The reassignment of streams, and the state of the lease, at the last review of the owners. */
  private reviewed = { change: -1, isAlone: false };
  private readonly timer = new Timer(this);

  constructor(
    private readonly host: ClusterHost,
    private readonly router: StreamRouter,
    private readonly calls: NodeCalls,
    private readonly lease: number,
  ) {
    calls.serve('record', (bytes) => this.storeForNode(bytes));
  }

  homeOf(record: RecordDefinition): string | undefined {
    const homes = this.host.homes();
    return record.queue === undefined ? homes.main : homes.of(record.queue);
  }

  private targetOf({ queue }: RecordDefinition): Target {
    const name = this.host.homes().assigned(queue) ?? this.router.self;
    let target = this.targets.get(name);
    if (target === undefined) {
      const backlog = new RecordingBacklog((batch) => this.deliver(batch));
      target = { name, backlog, node: this.reach(name), disturbedAt: Number.NEGATIVE_INFINITY };
      this.targets.set(name, target);
    }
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
    return this.router.isHere(code, params) && !this.router.membership.isAlone && !isFull(this.targetOf(record));
  }

  // ---- Storing ----

  store(
    { code, params }: Stream,
    record: RecordDefinition,
    messages: readonly Uint8Array[],
    release: () => void,
  ): void {
    const target = this.targetOf(record);
    this.follow(target);
    if (isFull(target)) {
      this.host.recorder.refused(code, messages.length, OVERFLOW);
      release();
      return;
    }
    target.backlog.add({ code, params, record, messages, release });
    // An idle backlog has not tried a new home yet.
    if (target.node !== undefined && target.backlog.batches.size === 1) target.backlog.resume();
    if (isFull(target)) this.recordingsChanged();
  }

  private follow(target: Target): void {
    const { core } = this.host;
    const node = this.reach(target.name);
    const hasLeft = target.node !== undefined && node !== target.node;
    if (hasLeft || (node === undefined && Number.isFinite(target.disturbedAt))) target.disturbedAt = core.now();
    if (hasLeft || node === undefined) target.backlog.stall();
    target.node = node;
  }

  private async deliver({ code, record, messages }: RecordedBatch): Promise<boolean> {
    const home = this.homeOf(record);
    if (home === undefined) return this.storeHere(code, record, messages);
    const bytes = joinBytes(messages);
    writeU32(bytes, OFFSET.code, code);
    try {
      await this.calls.call(home, 'record', bytes);
    } catch (error) {
      if ((error as TrunklineError).code === 'DISCONNECTED') return false;
      this.host.recorder.refused(code, messages.length, error as TrunklineError);
    }
    return true;
  }

  /** Resolves with false if this node is not the home yet, or has ceased to be before the responses were stored. */
  private storeHere(code: number, record: RecordDefinition, messages: readonly Uint8Array[]): Promise<boolean> {
    const { recorder } = this.host;
    const isHome = () => this.homeOf(record) === undefined && !recorder.awaitsBroker(record);
    return new Promise((resolve) => {
      if (!isHome()) {
        resolve(false);
        return;
      }
      recorder.store(record, messages, {
        refused: (count, reason) => (isHome() ? recorder.refused(code, count, reason) : resolve(false)),
        done: () => resolve(true),
      });
    });
  }

  /** Stores responses sent by another node. The header of the first response carries the service code. */
  private async storeForNode(bytes: Uint8Array): Promise<Uint8Array> {
    const { registry, core } = this.host;
    const code = readU32(bytes, OFFSET.code);
    const record = registry.service(code)?.definition.record;
    if (record === undefined)
      throw new TrunklineError('UNKNOWN_SERVICE', `the home node does not record service ${code}`);
    if (!hasGoodHeaders(bytes, bytes.length)) throw new TrunklineError('BATCH_INVALID');
    const messages: Uint8Array[] = [];
    for (let at = 0; at < bytes.length; at += readU32(bytes, at)) {
      messages.push(bytes.subarray(at, at + readU32(bytes, at)));
    }
    if (core.stopping || !(await this.storeHere(code, record, messages))) throw unavailableError(this.router.self);
    return new Uint8Array(0);
  }

  // ---- Moves ----

  recordingsChanged(): void {
    this.reviewed.change = -1;
  }

  onTimer(): void {
    const { core, recorder } = this.host;
    core.context.timers.start(this.timer, TICK_MS);
    const { change, membership } = this.router;
    const hasChanged = this.reviewed.change !== change || this.reviewed.isAlone !== membership.isAlone;
    for (const target of this.targets.values()) {
      this.follow(target);
      if (hasChanged || membership.isAlone || target.node !== undefined) this.dropSuperseded(target);
      const [oldest] = target.backlog.batches;
      // A reload may have given the queue another home.
      if (oldest !== undefined && this.targetOf(oldest.record).node !== undefined) target.backlog.resume();
    }
    if (hasChanged) this.reviewOwners();
    // The home reports a change of owner. It may have missed one within a lease of its own failure or move.
    for (const [recording, at] of this.takenAt) {
      const isUnseen = this.targetOf(recording.record).disturbedAt > at - this.lease;
      if (isUnseen) recorder.moved(recording.code);
      if (isUnseen || core.now() > at + this.lease) this.takenAt.delete(recording);
    }
  }

  /** Stored late, the responses of a previous owner would follow the newer values of the next one. */
  private dropSuperseded({ backlog, node }: Target): void {
    const { router } = this;
    if (backlog.state !== 'stalled') return;
    const isCutOff = router.membership.isAlone && node === undefined;
    for (const batch of backlog.batches) {
      const { code, params, messages } = batch;
      if (!isCutOff && (router.isHere(code, params) || !router.hasProvider(code))) continue;
      backlog.remove(batch);
      this.host.recorder.refused(code, messages.length, SUPERSEDED);
    }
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
      const isTaken = before === router.self ? hasReturned : before !== undefined && owner === router.self;
      if (isTaken) this.takenAt.set(recording, host.core.now());
      host.recorder.review(recording);
      if (owner === undefined) continue;
      if (router.hasProvider(code)) owners.set(recording, owner);
      else if (owner !== before) owners.delete(recording);
    }
  }

  /** Waits up to `drain` until the responses so far have reached the homes that are available or have a successor. */
  flush(): Promise<void> {
    const { core, queuesHost } = this.host;
    const deadline = core.now() + Math.min(this.lease, queuesHost.drain());
    const lasts = [...this.targets.values()].map((target) => ({ target, last: [...target.backlog.batches].at(-1) }));
    const isPending = ({ target, last }: (typeof lasts)[number]) =>
      this.reach(target.name) === undefined ? this.hasSuccessor(target) : last && target.backlog.batches.has(last);
    return new Promise((resolve) => {
      const onTimer = () => {
        if (core.now() < deadline && lasts.some(isPending)) core.context.timers.start(new Timer({ onTimer }), TICK_MS);
        else resolve();
      };
      onTimer();
    });
  }

  private hasSuccessor({ name }: Target): boolean {
    const { membership } = this.router;
    if (name !== this.host.homes().anyHome || !membership.isInContact) return false;
    return [...membership.nodes.others()].some(({ replica }) =>
      ['standby', 'opening', 'home'].includes(replica?.state ?? ''),
    );
  }

  close(): void {
    const { core, recorder } = this.host;
    core.context.timers.stop(this.timer);
    for (const { backlog } of this.targets.values())
      for (const { code, messages } of backlog.batches) recorder.refused(code, messages.length, STOPPED);
  }
}

/** While the home answers, backpressure bounds the backlog instead. */
const isFull = ({ backlog }: Target): boolean => backlog.state === 'stalled' && backlog.bytes >= MAX_BACKLOG;
