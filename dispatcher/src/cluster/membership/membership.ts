import { type Log, type SessionContext, Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { ClusterOptions, Lease, LeaseEvents } from '../ports.js';
import { Fence } from './fence.js';
import { FormerNodes } from './former-nodes.js';
import { HistoryId } from './history-id.js';
import { KnownNodes } from './known-nodes.js';
import { OwnLease, type SelfDescription } from './own-lease.js';
import { type Candidate, isSameMember, OwnerTable, WHOLE_SHARE } from './owner-table.js';
import { PastOwners } from './past-owners.js';
import { Term } from './term.js';

/** Number of membership timer ticks per grace period. */
const TICKS_PER_GRACE = 10;
/** Number of terms that a node skips when the lease store has lost changes, the last of which it may not have read. */
const UNREAD_TERMS = 64;
/** The highest average rate of membership changes that a node allows for while it is out of contact. */
const TERMS_PER_SECOND = 20;

/**
 * Membership state of this node. A `joining` node has no lease and owns no streams. A `member` holds a lease. A
 * `leaving` node is handing its streams over, and a node that has `left` has finished or abandoned the handover.
 */
export type MembershipState = 'joining' | 'member' | 'leaving' | 'left';

const moves: Readonly<Record<MembershipState, readonly MembershipState[]>> = {
  joining: ['member', 'left'],
  member: ['joining', 'leaving', 'left'],
  leaving: ['left'],
  left: [],
};

export interface MembershipOptions {
  readonly cluster: ClusterOptions;
  readonly context: Pick<SessionContext, 'clock' | 'timers' | 'random'>;
  readonly log: Log;
  readonly describe: () => SelfDescription;
  /**
   * Called when streams are reassigned between nodes. The callback must unsubscribe from providers for the streams that
   * this node no longer owns, then pass `change` to `confirmRelease`.
   */
  readonly onOwners: (change: number) => void;
  /**
   * Called when waiting streams should be retried, because other nodes have unsubscribed from the providers of
   * reassigned streams or have reloaded their configuration.
   */
  readonly onReleased: () => void;
  /** Called when another node has rewritten its lease without a change of owners. */
  readonly onRenewed?: (node: string) => void;
  /** Called after every change of a lease. */
  readonly onLease?: (lease: Lease | undefined) => void;
  /** Called with the last lease of another node that has gone without completing a handover. */
  readonly onLost?: (lease: Lease) => void;
  /** Called when this node becomes a member, before it serves a stream. */
  readonly onJoined?: (isRejoin: boolean) => void;
  /** Called when another process has taken this node's name, or this node is refused. */
  readonly onExcluded?: () => void;
  /** Says why this node must not join the holders of the given leases, or returns an empty string. */
  readonly refusalAmong?: (others: readonly Lease[]) => string;
}

/**
 * This node's view of the cluster membership. Decides which node owns a stream, when a new owner may subscribe at a
 * provider, and whether this node must stop serving because its lease may have expired.
 */
export class Membership implements LeaseEvents, TimerOwner {
  state: MembershipState = 'joining';
  readonly term = new Term();
  readonly history: HistoryId;
  readonly nodes: KnownNodes;
  readonly former = new FormerNodes();
  private readonly own: OwnLease;
  private readonly fence: Fence;
  private readonly past: PastOwners;
  /**
   * Version number of the latest change in the lease store. `acted` is the latest version for which this node has
   * finished handing over streams.
   */
  revision = 0;
  private acted = 0;
  /**
   * Number of times that streams were reassigned between nodes. `pending` is true until this node has finished the
   * latest handover.
   */
  private changes = 0;
  private pending = false;
  /** Whether all existing leases have been loaded. */
  private complete = false;
  private connected = false;
  /** Whether another process holds a lease under this node's name. */
  displaced = false;
  /** Why this node must not join although it could, or an empty string. */
  refusal = '';
  private hasJoined = false;
  /** The leases of the other nodes before the lease store was reloaded, kept until this node has joined again. */
  private beforeReset: readonly Lease[] = [];
  private revisionBeforeReset = 0;
  /** Time at which the leases were last loaded. */
  private loadedAt: number | undefined = undefined;
  /** Time before which this node must not join, because nodes without a lease may still serve streams. */
  private joinsAfter = Number.NEGATIVE_INFINITY;
  private wasFenced = false;
  /**
   * Version of the lease store at which this node announced that it is leaving. `leavesUntil` is the deadline for
   * handing over its streams.
   */
  private leavingSince = Number.POSITIVE_INFINITY;
  private leavesUntil = Number.POSITIVE_INFINITY;
  private onLeft: () => void = () => {};
  private readonly timer = new Timer(this);

  constructor(private readonly options: MembershipOptions) {
    const { cluster } = options;
    const now = () => this.now();
    this.nodes = new KnownNodes(cluster, now);
    this.fence = new Fence(cluster, now());
    this.history = new HistoryId(hexText(options.context.random.bytes(8)));
    const progress = () => ({ acted: this.acted, term: this.term.value, history: this.history.text });
    this.own = new OwnLease(cluster, this.fence, now, options.describe, progress);
    this.past = new PastOwners(
      cluster.node,
      (member) => this.actedOn(member),
      () => this.nodes.others(),
    );
  }

  open(): void {
    this.options.cluster.members.open(this);
    this.onTimer();
  }

  private move(next: MembershipState): void {
    if (!moves[this.state].includes(next))
      throw new TrunklineError('STATE_INVALID', `invalid node state transition from ${this.state} to ${next}`);
    this.state = next;
  }

  private now(): number {
    return this.options.context.clock.now();
  }

  private actedOn({ node, incarnation }: Candidate): number {
    const lease = this.nodes.get(node)?.lease;
    return lease?.incarnation === incarnation ? lease.acted : Number.POSITIVE_INFINITY;
  }

  // ---- Ownership ----

  /** Returns the owner node of a stream, or undefined if the cluster has no active nodes. */
  ownerOf(code: number, params: string): string | undefined {
    return this.past.table?.ownerOf(code, params)?.node;
  }

  /** Whether this node may subscribe at providers for the streams that it owns. */
  get mayOwn(): boolean {
    return (this.state === 'member' || this.state === 'leaving') && !this.fence.isFenced(this.now());
  }

  /** Whether this node's lease may have expired, regardless of the `alone` setting. */
  get isAlone(): boolean {
    return this.fence.isExpired(this.now());
  }

  /** Whether other nodes may have taken over this node's streams, regardless of the `alone` setting. */
  get mayBeEvicted(): boolean {
    return this.fence.mayBeEvicted(this.now());
  }

  get isUnheard(): boolean {
    return this.fence.isUnheard;
  }

  /** Whether this node can be sure that the other nodes still count it as a member. */
  get isCounted(): boolean {
    return (this.state === 'member' || this.state === 'leaving') && !this.mayBeEvicted && !this.isUnheard;
  }

  /** Whether this node is a member that has renewed its lease recently. */
  get isInContact(): boolean {
    return this.state === 'member' && this.mayOwn && this.fence.isFresh(this.now());
  }

  /** Whether the stream's previous owner node may still be subscribed at a provider. */
  mayBeHeld(code: number, params: string): boolean {
    return (this.past.waiting && this.past.mayBeHeld(code, params)) || this.nodes.finishing(code, params).length > 0;
  }

  /** Whether a node is still handing over streams that the latest membership change assigned to other nodes. */
  isBehind(lease: Lease): boolean {
    return lease.acted < this.past.newest;
  }

  /**
   * Confirms that this node has unsubscribed from all streams that the given change, or an earlier change, assigned to
   * other nodes.
   */
  confirmRelease(change: number): void {
    if (!this.pending || change < this.changes) return;
    this.pending = false;
    this.acted = this.revision;
    if (this.state === 'joining') this.join();
    else this.own.write();
  }

  /**
   * Raises the term in this node's lease, so that the next owner node of a stream starts above the given block of
   * sequence numbers.
   */
  raiseTerm(block: number): void {
    if (this.term.raiseTo(block)) this.own.write();
  }

  /** Number of terms that other nodes may have used since this node was last in contact. */
  get missedTerms(): number {
    if (this.loadedAt === undefined) return 0;
    const now = this.now();
    const ms = Math.min(now - this.loadedAt, this.fence.sinceRenewal(now));
    return Math.ceil((ms / 1000) * TERMS_PER_SECOND);
  }

  /** Rewrites this node's lease after its served service codes or its forwarding table have changed. */
  rewriteLease(): void {
    this.own.write();
  }

  private ownersChanged(): void {
    this.reviewRefusal();
    if (!this.pending) this.acted = Math.max(this.acted, this.revision - 1);
    this.pending = true;
    this.changes++;
    this.options.onOwners(this.changes);
  }

  // ---- Leases ----

  onLease(node: string, revision: number, lease: Lease | undefined): void {
    if (this.state === 'left') return;
    const before = this.nodes.get(node)?.lease;
    this.revision = revision;
    this.nodes.set(node, revision, lease);
    this.options.onLease?.(lease);
    if (lease !== undefined) this.term.advance(lease.term);
    const isOwn = node === this.options.cluster.node;
    if (isOwn) this.own.received(revision, lease);
    if (!this.complete) return;
    const { state } = this;
    this.history.learn(this.nodes.all());
    if (isOwn) this.receivedOwn(lease);
    if (!isSameMember(before, lease)) this.memberChanged(before, lease, state === 'joining');
    else {
      if (!this.pending) this.acted = revision;
      if (before?.acted !== lease?.acted) this.released();
      const mayUnblock = before?.table !== lease?.table || before?.finishing.join() !== lease?.finishing.join();
      if (mayUnblock && !isOwn) this.options.onReleased();
      if (!isOwn) this.options.onRenewed?.(node);
    }
    if (isOwn && lease !== undefined && lease.acted >= this.leavingSince && !hasUnfinishedWork(lease))
      this.finishLeaving();
  }

  /** @param isNew True if this node has just joined and does not know the previous owners of streams. */
  private memberChanged(before: Lease | undefined, after: Lease | undefined, isNew: boolean): void {
    const { log, cluster } = this.options;
    const { node, version } = (after ?? before)!;
    if (before?.incarnation !== after?.incarnation && node !== cluster.node) {
      this.former.changed(before, after, this.now());
      log.info({ node, version, nodes: this.nodes.size }, after === undefined ? 'node gone' : 'node joined');
      if (before !== undefined && (before.share > 0 || before.barriers.length > 0)) this.options.onLost?.(before);
    }
    if (node === cluster.node && this.state === 'leaving' && after?.share === 0) this.leavingSince = this.revision;
    this.term.advance(this.term.value + 1);
    if (isNew) this.past.begin(this.revision, this.table());
    else this.past.change(this.revision, this.table());
    this.ownersChanged();
  }

  private table(): OwnerTable {
    return new OwnerTable([...this.nodes.all()].map(({ lease }) => lease));
  }

  /** Called when another node reports in its lease that it has finished handing over streams. */
  private released(): void {
    if (!this.past.waiting) return;
    this.past.forget();
    this.options.onReleased();
  }

  private receivedOwn(lease: Lease | undefined): void {
    if (lease !== undefined && lease.incarnation === this.own.incarnation) {
      if (this.state !== 'joining') return;
      // Of two nodes that disagree and join at once, the one with the later lease has read the other's by now.
      this.reviewRefusal();
      if (this.refusal !== '') {
        void this.own.remove();
        return;
      }
      this.options.onJoined?.(this.hasJoined);
      this.move('member');
      this.hasJoined = true;
      this.beforeReset = [];
      this.history.commit();
      this.own.joined();
      return;
    }
    this.checkName(lease);
    if (this.state === 'leaving') this.finishLeaving();
    if (this.state !== 'member') return;
    const { log, cluster } = this.options;
    if (lease === undefined)
      log.warn(
        { failure: 'cluster', node: cluster.node },
        'evicted from the cluster: the other nodes gave this one up as dead, so it is rejoining',
      );
    this.rejoin();
  }

  /**
   * Checks whether another process holds the lease with this node's name. Only a process that has just started may
   * replace such a lease, so a process that returns from an outage never displaces its successor.
   */
  private checkName(lease: Lease | undefined): void {
    const displaced = this.hasJoined && lease !== undefined && !this.own.isWrittenHere(lease);
    if (displaced === this.displaced) return;
    this.displaced = displaced;
    const { log, cluster, onExcluded } = this.options;
    const { node, members } = cluster;
    members.setDisplaced?.(this.isExcluded);
    if (!displaced) {
      log.info({ node }, 'the name of this node is free again: rejoining');
      return;
    }
    log.error(
      { failure: 'cluster', node },
      'another dispatcher has the name of this node, which now serves nothing: use unique node names',
    );
    this.own.end();
    onExcluded?.();
  }

  /** Whether this node is displaced or refused, and therefore keeps away from the other nodes. */
  get isExcluded(): boolean {
    return this.displaced || this.refusal !== '';
  }

  /** Returns whether the refusal has changed. A member is never refused, so that a rolling reload can finish. */
  private reviewRefusal(): boolean {
    if (this.state !== 'joining' || !this.complete) return false;
    return this.refuse(this.options.refusalAmong?.([...this.nodes.others()]) ?? '');
  }

  /** Keeps this node out for a reason, or lets it join if that is empty. Returns whether the reason has changed. */
  refuse(reason: string): boolean {
    if (reason === this.refusal) return false;
    const { log, cluster, onExcluded } = this.options;
    this.refusal = reason;
    cluster.members.setDisplaced?.(this.isExcluded);
    if (reason === '') return true;
    log.error({ failure: 'cluster', error: reason }, 'not joining the cluster');
    onExcluded?.();
    return true;
  }

  /**
   * Prepares to rejoin the cluster. This node stops serving all streams before it writes a new lease, because the other
   * nodes do not wait for a handover from an evicted node.
   */
  private rejoin(): void {
    this.own.end();
    this.history.invalidate();
    this.history.learn([...this.nodes.all()].filter(({ lease }) => lease.node !== this.options.cluster.node));
    if (this.state === 'member') this.move('joining');
  }

  private join(): void {
    if (!this.complete || !this.connected || this.pending || this.isExcluded) return;
    if (this.own.incarnation !== '' || this.now() < this.joinsAfter) return;
    const { random } = this.options.context;
    this.own.begin(hexText(random.bytes(8)), this.firstShare());
  }

  /**
   * A node whose lease is still in the store, as after a reload of the leases, keeps its share. A ramp-up would move its
   * streams away and back, and restart their handlers each time.
   */
  private firstShare(): number {
    if (![...this.nodes.others()].some(({ share }) => share > 0)) return WHOLE_SHARE;
    const lease = this.nodes.get(this.options.cluster.node)?.lease;
    return lease !== undefined && this.own.isWrittenHere(lease) ? Math.max(1, lease.share) : 1;
  }

  onComplete(hasLostLeases = false): void {
    this.complete = true;
    this.checkName(this.nodes.get(this.options.cluster.node)?.lease);
    this.outwaitLostLeases(hasLostLeases);
    this.history.learn(this.nodes.all());
    this.nodes.restartTimeouts();
    const unread = this.revision < this.revisionBeforeReset ? UNREAD_TERMS : 1;
    // Without a lease, nothing tells which terms the others have used. New epochs would end the subscribers' sessions.
    this.term.advance(this.term.value + unread + (this.nodes.size === 0 ? this.missedTerms : 0));
    this.loadedAt = this.now();
    this.past.begin(this.revision, this.table());
    this.ownersChanged();
  }

  /**
   * With `alone: "stop"`, postpones joining if leases have vanished from the store. Their holders may not have noticed
   * yet, and serve their streams until the leases would have expired.
   */
  private outwaitLostLeases(hasLostLeases: boolean): void {
    const { cluster, log } = this.options;
    const lost = this.lostLeases();
    if (cluster.alone !== 'stop' || (lost.length === 0 && !hasLostLeases)) return;
    const ms = Math.max(cluster.lease, ...lost.map(({ duration }) => duration));
    this.joinsAfter = Math.max(this.joinsAfter, this.now() + ms);
    log.warn(
      { failure: 'cluster', node: cluster.node, ms },
      'leases have vanished from NATS: joining after they have expired',
    );
  }

  private lostLeases(): Lease[] {
    return this.beforeReset.filter(({ node }) => this.nodes.get(node) === undefined);
  }

  onReset(): void {
    if (this.complete) {
      this.beforeReset = [...this.lostLeases(), ...this.nodes.others()];
      this.revisionBeforeReset = this.revision;
    }
    this.complete = false;
    this.nodes.clear();
    this.own.reset();
    // The lease store may have been recreated, in which case its version numbers restart at 1.
    this.revision = 0;
    this.acted = 0;
    if (this.state === 'leaving') this.finishLeaving();
    // Leave and rejoin the cluster, which stops serving all streams. While this node was missing lease changes, its
    // streams may have moved to another node and back.
    this.rejoin();
    this.ownersChanged();
  }

  // ---- Connection and timeouts ----

  onConnected(): void {
    this.connected = true;
    this.fence.connected(this.now());
    this.nodes.restartTimeouts();
    this.own.write();
  }

  onDisconnected(): void {
    this.connected = false;
    this.fence.disconnected(this.now());
    if (this.state !== 'left') this.checkFence(this.now());
  }

  onAbsent(node: string): void {
    if (this.connected) this.nodes.absent(node);
  }

  onTimer(): void {
    if (this.state === 'left') return;
    const { cluster, context } = this.options;
    const now = this.now();
    // After a process pause, the lease renewals of other nodes are still unread. Do not evict those nodes.
    if (this.fence.tick(now)) this.nodes.restartTimeouts();
    this.checkFence(now);
    if (this.reviewRefusal()) this.ownersChanged();
    this.join();
    this.own.tick(!this.past.waiting);
    if (now >= this.leavesUntil) this.finishLeaving();
    if (this.connected && this.complete) this.nodes.tick(this.own.incarnation);
    context.timers.start(this.timer, Math.max(1, cluster.grace / TICKS_PER_GRACE));
  }

  private checkFence(now: number): void {
    const { cluster, log } = this.options;
    const isFenced = this.state !== 'joining' && this.fence.isFenced(now);
    if (isFenced === this.wasFenced) return;
    this.wasFenced = isFenced;
    if (isFenced)
      log.warn(
        { failure: 'cluster', node: cluster.node },
        'cannot renew the lease: this node is fenced and owns no streams',
      );
    else if (this.state === 'member') log.info({ node: cluster.node }, 'lease renewed: this node is no longer fenced');
    this.ownersChanged();
  }

  // ---- Leaving ----

  /**
   * Hands over this node's streams. Resolves when the handover is published, or after a timeout.
   * @param finishing Time allowed for requests in progress, in ms, in addition to one lease duration.
   */
  leave(finishing = 0): Promise<void> {
    return new Promise((resolve) => {
      this.onLeft = resolve;
      if (this.state !== 'member' || !this.connected) {
        const mustRelease = this.mayOwn && this.options.cluster.alone === 'stop';
        this.finishLeaving();
        // No handover is possible, and the other nodes take the streams over after the grace period.
        if (mustRelease) this.ownersChanged();
        return;
      }
      this.move('leaving');
      this.leavesUntil = this.now() + this.options.cluster.lease + finishing;
      this.own.leave();
    });
  }

  private finishLeaving(): void {
    if (this.state !== 'left') {
      this.move('left');
      this.options.context.timers.stop(this.timer);
    }
    void this.own.remove().then(this.onLeft);
  }

  /** Leaves the cluster without a handover and closes the lease store. */
  close(): Promise<void> {
    if (this.state !== 'left') this.finishLeaving();
    return this.options.cluster.members.close();
  }
}

/** Whether the other nodes still depend on the lease of a node that has released its streams. */
const hasUnfinishedWork = ({ finishing, barriers, replica }: Lease): boolean =>
  finishing.length > 0 || barriers.length > 0 || replica?.state === 'home';

/** Decodes a hexadecimal string. */
export const bytesOf = (digits: string): Uint8Array =>
  Uint8Array.from({ length: digits.length / 2 }, (_, index) =>
    Number.parseInt(digits.slice(2 * index, 2 * index + 2), 16),
  );

export const hexText = (bytes: Uint8Array): string =>
  [...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join('');
