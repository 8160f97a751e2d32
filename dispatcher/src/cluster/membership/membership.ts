import { type Log, type SessionContext, Timer, type TimerOwner, TrunklineError } from '@trunkline/proto';
import type { ClusterOptions, Lease, MemberEvents } from '../ports.js';
import { Fence } from './fence.js';
import { FormerNodes } from './former-nodes.js';
import { HistoryId } from './history-id.js';
import { KnownNodes } from './known-nodes.js';
import { OwnLease, type SelfDescription } from './own-lease.js';
import { type Candidate, isSameMember, OwnerTable } from './owner-table.js';
import { PastOwners } from './past-owners.js';

/** So often this node looks at the clock in `grace`. */
const LOOKS = 10;

/**
 * `joining`: it has no lease, and owns nothing. `member`: it has one. `leaving`: it hands over what it owns. `left`: it has
 * handed over, or was given up.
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
   * Owners have changed, for the nth time. What this node does not own any more has to be let go; `letGo` is called with that
   * number when it is done.
   */
  readonly onOwners: (change: number) => void;
  /** Other nodes have let something go: what waits for that may be asked for. */
  readonly onReleased: () => void;
}

/**
 * The members of the cluster as this node sees them. It decides who owns a request, when a new owner may ask a provider, and
 * whether this node owns anything.
 */
export class Membership implements MemberEvents, TimerOwner {
  state: MembershipState = 'joining';
  /** Counts changes of members, on all nodes alike. */
  term = 0;
  readonly history: HistoryId;
  readonly nodes: KnownNodes;
  readonly former = new FormerNodes();
  private readonly own: OwnLease;
  private readonly fence: Fence;
  private readonly past: PastOwners;
  /** The newest revision, and the one up to which this node has acted. */
  private revision = 0;
  private acted = 0;
  /** Counts changes of owners. The newest one is pending until this node has acted on it. */
  private changes = 0;
  private pending = false;
  /** All leases are known. */
  private complete = false;
  private connected = false;
  /** Another process has the name of this node. */
  private displaced = false;
  private wasFenced = false;
  /** Revision since which this node owns nothing, as it leaves, and until when it waits for that. */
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
    const progress = () => ({ acted: this.acted, term: this.term, history: this.history.text });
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
    if (!moves[this.state].includes(next)) throw new TrunklineError('STATE_INVALID', `node: ${this.state} to ${next}`);
    this.state = next;
  }

  private now(): number {
    return this.options.context.clock.now();
  }

  private actedOn({ node, incarnation }: Candidate): number {
    const lease = this.nodes.get(node)?.lease;
    return lease?.incarnation === incarnation ? lease.acted : Number.POSITIVE_INFINITY;
  }

  // ---- who owns what ----

  /** The node that owns a request; undefined: nobody. */
  ownerOf(code: number, params: string): string | undefined {
    return this.past.table?.ownerOf(code, params)?.node;
  }

  /** Whether this node may have upstream subscriptions at providers, for what it owns. */
  get mayOwn(): boolean {
    return (this.state === 'member' || this.state === 'leaving') && !this.fence.isFenced(this.now());
  }

  /** Whether it cannot renew its lease, whatever it does then. */
  get isAlone(): boolean {
    return this.fence.isOver(this.now());
  }

  /** Whether another node may still have what this one owns. */
  mayBeHeld(code: number, params: string): boolean {
    return this.past.waiting && this.past.mayBeHeld(code, params);
  }

  /** Whether a node may still have what it does not own any more. */
  isBehind(lease: Lease): boolean {
    return lease.acted < this.past.newest;
  }

  /** Everything is let go that this change, and those before it, take from this node. */
  letGo(change: number): void {
    if (!this.pending || change < this.changes) return;
    this.pending = false;
    this.acted = this.revision;
    if (this.state === 'joining') this.join();
    else this.own.write();
  }

  /** Sequences of this term are given here: the next owner has to begin behind them. */
  raiseTerm(term: number): void {
    if (term <= this.term) return;
    this.term = term;
    this.own.write();
  }

  /** What the own lease says has changed. */
  describeAgain(): void {
    this.own.write();
  }

  private ownersChanged(): void {
    if (!this.pending) this.acted = Math.max(this.acted, this.revision - 1);
    this.pending = true;
    this.changes++;
    this.options.onOwners(this.changes);
  }

  // ---- leases ----

  onLease(node: string, revision: number, lease: Lease | undefined): void {
    if (this.state === 'left') return;
    const before = this.nodes.get(node)?.lease;
    this.revision = revision;
    this.nodes.set(node, revision, lease);
    if (lease !== undefined) this.term = Math.max(this.term, lease.term);
    const isOwn = node === this.options.cluster.node;
    if (isOwn) this.own.received(revision, lease !== undefined);
    if (!this.complete) return;
    const { state } = this;
    this.history.learn(this.nodes.all());
    if (isOwn) this.receivedOwn(lease);
    if (!isSameMember(before, lease)) this.memberChanged(before, lease, state === 'joining');
    else {
      if (!this.pending) this.acted = revision;
      if (before?.acted !== lease?.acted) this.released();
    }
    if (isOwn && lease !== undefined && lease.acted >= this.leavingSince) this.leftNow();
  }

  /** @param isNew nobody has told this node who owned what before */
  private memberChanged(before: Lease | undefined, after: Lease | undefined, isNew: boolean): void {
    const { log, cluster } = this.options;
    const { node, version } = (after ?? before)!;
    if (before?.incarnation !== after?.incarnation && node !== cluster.node) {
      this.former.changed(before, after, this.now());
      log.info({ node, version, nodes: this.nodes.size }, after === undefined ? 'node gone' : 'node joined');
    }
    if (node === cluster.node && this.state === 'leaving' && after?.share === 0) this.leavingSince = this.revision;
    this.term++;
    if (isNew) this.past.begin(this.revision, this.table());
    else this.past.change(this.revision, this.table());
    this.ownersChanged();
  }

  private table(): OwnerTable {
    return new OwnerTable([...this.nodes.all()].map(({ lease }) => lease));
  }

  /** Another node has acted on something. */
  private released(): void {
    if (!this.past.waiting) return;
    this.past.forget();
    this.options.onReleased();
  }

  private receivedOwn(lease: Lease | undefined): void {
    if (lease !== undefined && lease.incarnation === this.own.incarnation) {
      if (this.state !== 'joining') return;
      this.move('member');
      this.history.commit();
      this.own.joined();
      return;
    }
    if (lease === undefined) this.displaced = false;
    if (this.state === 'leaving') this.leftNow();
    if (this.state !== 'member') return;
    const { log, cluster } = this.options;
    if (lease === undefined) log.warn({ node: cluster.node }, 'the other nodes gave this one up: it joins again');
    else {
      this.displaced = true;
      log.error({ node: cluster.node }, 'another dispatcher has the name of this node: this one owns nothing');
    }
    this.beginAgain();
  }

  /** Everything is let go before the node asks for another lease: nobody waits for what it had. */
  private beginAgain(): void {
    this.own.end();
    this.history.invalidate();
    this.history.learn([...this.nodes.all()].filter(({ lease }) => lease.node !== this.options.cluster.node));
    if (this.state === 'member') this.move('joining');
  }

  private join(): void {
    if (!this.complete || !this.connected || this.pending || this.displaced) return;
    if (this.own.incarnation !== '') return;
    const { random } = this.options.context;
    const isAlone = ![...this.nodes.others()].some(({ share }) => share > 0);
    this.own.begin(hexText(random.bytes(8)), isAlone);
  }

  onComplete(): void {
    this.complete = true;
    this.history.learn(this.nodes.all());
    this.nodes.restartWaits();
    this.term++;
    this.past.begin(this.revision, this.table());
    this.ownersChanged();
  }

  onReset(): void {
    this.complete = false;
    this.nodes.clear();
    this.own.received(0, false);
    // where leases are kept may have been made anew, and counts from 1 again
    this.revision = 0;
    this.acted = 0;
    if (this.state === 'leaving') this.leftNow();
    // what was left out may have taken something from this node and given it back
    this.beginAgain();
    this.ownersChanged();
  }

  // ---- connection and time ----

  onConnected(): void {
    this.connected = true;
    this.fence.connected(this.now());
    this.nodes.restartWaits();
    this.own.write();
  }

  onDisconnected(): void {
    this.connected = false;
    this.fence.disconnected(this.now());
  }

  onAbsent(node: string): void {
    if (this.connected) this.nodes.absent(node);
  }

  onTimer(): void {
    if (this.state === 'left') return;
    const { cluster, context, log } = this.options;
    const now = this.now();
    // what the others said meanwhile is still to be read
    if (this.fence.tick(now)) this.nodes.restartWaits();
    const isFenced = this.state === 'member' && this.fence.isFenced(now);
    if (isFenced !== this.wasFenced) {
      this.wasFenced = isFenced;
      if (isFenced) log.warn({ node: cluster.node }, 'the lease cannot be renewed: this node owns nothing');
      else if (this.state === 'member') log.info({ node: cluster.node }, 'the lease is renewed again');
      this.ownersChanged();
    }
    this.join();
    this.own.tick(!this.past.waiting);
    if (now >= this.leavesUntil) this.leftNow();
    if (this.connected && this.complete) this.nodes.tick(this.own.incarnation);
    context.timers.start(this.timer, Math.max(1, cluster.grace / LOOKS));
  }

  // ---- leaving ----

  /** Hands over what it owns. Resolves when all of it is let go and the others know, or when a lease would be over. */
  leave(): Promise<void> {
    return new Promise((resolve) => {
      this.onLeft = resolve;
      if (this.state !== 'member' || !this.connected) {
        this.leftNow();
        return;
      }
      this.move('leaving');
      this.leavesUntil = this.now() + this.options.cluster.lease;
      this.own.leave();
    });
  }

  private leftNow(): void {
    if (this.state !== 'left') {
      this.move('left');
      this.options.context.timers.stop(this.timer);
    }
    void this.own.remove().then(this.onLeft);
  }

  /** Tells nobody anything any more. */
  close(): Promise<void> {
    if (this.state !== 'left') this.leftNow();
    return this.options.cluster.members.close();
  }
}

/** The bytes of hexadecimal digits. */
export const bytesOf = (digits: string): Uint8Array =>
  Uint8Array.from({ length: digits.length / 2 }, (_, index) =>
    Number.parseInt(digits.slice(2 * index, 2 * index + 2), 16),
  );

export const hexText = (bytes: Uint8Array): string =>
  [...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join('');
