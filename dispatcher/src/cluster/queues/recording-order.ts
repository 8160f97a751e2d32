// Keeps a recording in order when its stream moves before the old owner has stored all responses (PROTOCOL.md M-133):
//
// 1. The lease with which the old owner releases the stream also carries a barrier: the latest revision of the lease
//    store that it has read.
// 2. The new owner serves the stream once it has read that lease, so its responses arrive after that revision. It holds
//    them back.
// 3. The old owner lifts the barrier when its responses are stored or given up.
//
// Nothing holds back the responses behind the lowest barrier, so nodes cannot wait for each other in a cycle.
import type { LossReason } from '../../streams/recorder.js';
import type { StreamRouter } from '../streams/stream-router.js';
import type { RecordedBatch, RecordingBacklog } from './recording-backlog.js';

/** Number of lease durations for which a barrier stays without progress. A dead home's lease expires sooner. */
const PATIENCE_LEASES = 2;

const SUPERSEDED = {
  code: 'DISCONNECTED',
  message: 'the home node is unavailable, and another node may own the stream now',
};

/** Orders this node's backlog for one home with the backlogs of the other nodes. */
export class RecordingOrder {
  /** The batches of the streams that this node has released, with the revision at which it did. */
  private readonly released = new Map<RecordedBatch, number>();
  /** The number of these batches by revision, lowest revision first. */
  private readonly counts = new Map<number, number>();
  /** The last time at which the backlog advanced, or had a reason to wait. */
  private progressAt = 0;

  constructor(
    private readonly home: string,
    private readonly backlog: RecordingBacklog,
    private readonly router: StreamRouter,
    private readonly now: () => number,
  ) {}

  /** The barrier for this node's lease, if any. */
  get barrier(): number | undefined {
    return this.counts.keys().next().value;
  }

  /** Whether the other nodes are certain to read this node's lease before they take its streams. */
  private get isAwaited(): boolean {
    const { mayOwn, mayBeEvicted } = this.router.membership;
    return mayOwn && !mayBeEvicted;
  }

  /**
   * Whether posted events have to wait for the fate of this node's lease. If it is renewed, as after a restart of NATS,
   * no other node has owned their stream.
   */
  private isUndecided({ code, params, post }: RecordedBatch): boolean {
    const { router } = this;
    return (
      post !== undefined &&
      router.membership.state === 'member' &&
      !this.isAwaited &&
      router.ownerOf(code, params) === router.self
    );
  }

  get awaitsLease(): boolean {
    return !this.isAwaited && [...this.backlog.batches].some((batch) => this.isUndecided(batch));
  }

  /** Applies the barriers of the other nodes. A node without a lease would not learn when they are lifted. */
  readBarriers(): void {
    const { isAlone, state, nodes } = this.router.membership;
    const others = isAlone || state === 'left' ? [] : [...nodes.others()];
    const revisions = others.flatMap(({ barriers }) => barriers.filter(({ home }) => home === this.home));
    this.backlog.setBarrier(Math.min(...revisions.map(({ revision }) => revision)));
  }

  /** Called before the lease announces that this node has released the streams that it no longer owns. */
  release(): void {
    const { router, released, counts } = this;
    if (!this.isAwaited) {
      this.dropSuperseded(false);
      return;
    }
    const { revision } = router.membership;
    if (released.size === 0) this.progressAt = this.now();
    for (const batch of this.backlog.batches) {
      if (batch.isDerived || batch.isMarker || released.has(batch) || router.isHere(batch.code, batch.params)) continue;
      released.set(batch, revision);
      counts.set(revision, (counts.get(revision) ?? 0) + 1);
    }
  }

  removed(batch: RecordedBatch): void {
    const { released, counts } = this;
    if (released.size === 0) return;
    this.progressAt = this.now();
    const revision = released.get(batch);
    if (revision === undefined) return;
    released.delete(batch);
    const left = counts.get(revision)! - 1;
    if (left > 0) counts.set(revision, left);
    else {
      counts.delete(revision);
      this.router.announceUnfinished();
    }
  }

  /** Lifts a barrier that has delayed other nodes for too long. While the home is away, they would wait anyway. */
  checkProgress(isHomeMember: boolean, lease: number): void {
    if (this.released.size === 0) return;
    if (!isHomeMember || this.backlog.isHeldBack) this.progressAt = this.now();
    if (this.now() - this.progressAt > PATIENCE_LEASES * lease) this.forfeit();
  }

  /** Drops the batches that no barrier protects. Stored late, they would follow the newer values of another owner. */
  dropSuperseded(isCutOff: boolean): void {
    const { router, backlog, isAwaited } = this;
    if (!isAwaited) this.forfeit();
    const isStalled = backlog.state === 'stalled';
    for (const batch of backlog.batches) {
      const { code, params, isDerived } = batch;
      // The lease store may have been recreated, with revisions that start again.
      if (router.membership.state === 'joining') batch.revision = 0;
      if (this.isUndecided(batch)) {
        backlog.stall();
        continue;
      }
      const isUnordered = isDerived ? isStalled : !isAwaited;
      if (isCutOff || (isUnordered && !router.isHere(code, params) && router.hasProvider(code)))
        backlog.discard(batch, SUPERSEDED);
    }
  }

  /** Lifts the barrier, and gives up the batches behind it. */
  giveUp(reason: LossReason): void {
    for (const batch of this.lift()) this.backlog.discard(batch, reason);
  }

  /** Like `giveUp`, but keeps the batches of services without a provider, which nothing can overtake. */
  private forfeit(): void {
    for (const batch of this.lift()) if (this.router.hasProvider(batch.code)) this.backlog.discard(batch, SUPERSEDED);
  }

  private lift(): RecordedBatch[] {
    const batches = [...this.released.keys()];
    this.released.clear();
    this.counts.clear();
    if (batches.length > 0) this.router.announceUnfinished();
    return batches;
  }
}
