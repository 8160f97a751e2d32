import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { QueueHomes } from '../../routing/queue-homes.js';
import type { Membership } from '../membership/membership.js';
import type { ClusterOptions, Lease } from '../ports.js';
import { HostedQueues, type QueuesHost } from './hosted-queues.js';
import type { RemoteQueues } from './remote-queues.js';
import type { QueueReplica, ReplicaStatus } from './replica.js';
import {
  awaitedNodes,
  type Candidacy,
  claimHolders,
  currentHome,
  hasSuccessor,
  highestPosition,
  isClaimHeld,
  predecessors,
} from './succession.js';

/** Interval at which a node reviews the leases, in ms. */
const TICK_MS = 50;
/** Delay after a failed attempt to take over, in ms. */
const RETRY_MS = 200;
/** Maximum length of an error message in a lease. */
const MAX_ERROR = 400;
/** Maximum number of in-memory queues in a lease. A node with more lists none. */
const MAX_IN_MEMORY = 1000;

type Role = 'standby' | 'claiming' | 'opening' | 'home' | 'closing';

const moves: Readonly<Record<Role, readonly Role[]>> = {
  standby: ['claiming'],
  claiming: ['standby', 'opening'],
  opening: ['home', 'closing'],
  home: ['closing'],
  closing: ['standby'],
};

/** @param ranges Ascending pairs of first and last code. */
function firstMissing(ranges: readonly number[], homes: QueueHomes): number | undefined {
  for (let at = 0; at < ranges.length; at += 2)
    for (let code = ranges[at]!; code <= ranges[at + 1]!; code++) if (!homes.has(code)) return code;
  return undefined;
}

export interface MovingHomeParts {
  readonly host: QueuesHost;
  readonly cluster: ClusterOptions;
  readonly membership: Membership;
  readonly remote: RemoteQueues;
  homes(): QueueHomes;
  /** Whether this node's configuration has an `amqp` section. */
  hasAmqp(): boolean;
  /** Returns the fingerprint of this node's configured queues. */
  ownQueues(): string;
}

/**
 * Tracks which node is the home of the replicated queues. On a node with a copy, also takes the queues over when their
 * home is gone, and gives them up.
 */
export class MovingHome implements TimerOwner {
  private role: Role = 'standby';
  private readonly replica: QueueReplica | undefined = undefined;
  private hosted: HostedQueues | undefined = undefined;
  /** Sequence of this process's latest claim. */
  private claim = 0;
  /** The log and the claim whose holder receives this node's requests. */
  private followed = '';
  /** The times since which this node has been a member, has been unable to renew its lease, and has seen no home. */
  private memberSince: number | undefined = undefined;
  private aloneSince: number | undefined = undefined;
  private vacantSince: number | undefined = undefined;
  /** Why this node's last time as the home ended in a failure, and when it may try again. */
  private failure = { message: '', until: Number.NEGATIVE_INFINITY };
  private nextAttempt = Number.NEGATIVE_INFINITY;
  private announced = '';
  private awaited: readonly string[] = [];
  /** The process that was last seen as the home, and its configured queues. */
  private lastHome: (Pick<Lease, 'node' | 'queues' | 'terms'> & Pick<ReplicaStatus, 'run'>) | undefined = undefined;
  private readonly timer = new Timer(this);

  constructor(private readonly parts: MovingHomeParts) {
    this.replica = parts.cluster.replica;
  }

  private now(): number {
    return this.parts.host.core.now();
  }

  /** The status for this node's lease. Undefined if the node has no copy. */
  get status(): ReplicaStatus | undefined {
    const { replica, role, claim, failure, awaited } = this;
    if (replica === undefined) return undefined;
    const copy = replica.status;
    const hasFailed = this.now() < failure.until;
    let state: ReplicaStatus['state'] = hasFailed ? 'failed' : copy.state;
    if (role === 'opening' || role === 'home') state = role;
    else if (this.parts.host.core.isDraining) state = 'leaving';
    else if (role === 'closing' && state === 'standby') state = 'loading';
    const error = (copy.error || (hasFailed ? failure.message : '')).slice(0, MAX_ERROR);
    const handicap = copy.handicap || this.missingListener() || this.missingQueue();
    const { inMemory } = this.parts.homes();
    const lists = { ...(awaited.length > 0 && { awaited }), ...(inMemory.length <= MAX_IN_MEMORY && { inMemory }) };
    return { ...copy, state, error, handicap, run: replica.run, claim, ...lists };
  }

  /** Only the home runs the AMQP broker, so the AMQP listeners of all nodes depend on its `amqp` section. */
  private missingListener(): string {
    const { membership, hasAmqp } = this.parts;
    const other = hasAmqp() ? undefined : [...membership.nodes.others()].find(({ amqp }) => amqp);
    return other === undefined
      ? ''
      : `it has no "amqp" section, so it cannot serve the AMQP clients of node ${other.node}`;
  }

  /** A takeover would orphan a queue that this node's file lacks, and end its consumers. */
  private missingQueue(): string {
    const { membership, homes, ownQueues } = this.parts;
    if (this.role === 'opening' || this.role === 'home') return '';
    // A node that has seen no home cannot tell which file is in force.
    for (const { node, queues, terms } of this.lastHome === undefined ? membership.nodes.others() : [this.lastHome]) {
      const code = queues === ownQueues() ? undefined : firstMissing(terms?.unplaced ?? [], homes());
      if (code !== undefined) return `its file lacks queue ${code}, which node ${node} has`;
    }
    return '';
  }

  private move(next: Role): void {
    if (!moves[this.role].includes(next))
      throw new TrunklineError('STATE_INVALID', `invalid home state transition from ${this.role} to ${next}`);
    this.role = next;
    this.announce();
  }

  /** Rewrites the lease at once if other nodes act on the change. Positions and sizes wait for the next renewal. */
  private announce(): void {
    const { state, claim, log, importing, handicap, awaited } = this.status ?? {};
    const text = `${state} ${claim} ${log} ${importing} ${handicap} ${awaited}`;
    if (text === this.announced) return;
    this.announced = text;
    this.parts.membership.rewriteLease();
  }

  onTimer(): void {
    const { membership, host, cluster } = this.parts;
    host.core.context.timers.start(this.timer, TICK_MS);
    const now = this.now();
    const isMember = membership.state === 'member' && !membership.isAlone;
    this.memberSince = isMember ? (this.memberSince ?? now) : undefined;
    this.aloneSince = isMember ? undefined : (this.aloneSince ?? now);
    if (this.role === 'opening' || this.role === 'home') {
      const holder = claimHolders(membership.nodes.others()).get(this.replica!.status.log);
      if (holder !== undefined && holder.claim > this.claim)
        this.abandon(`node ${holder.node} has taken over the queues`);
      else if (membership.displaced) this.abandon('another dispatcher has taken the name of this node');
      else if (now - (this.aloneSince ?? now) > cluster.lease) {
        // A node of an earlier major version cannot read the log, so no claim of it would displace this home.
        if (cluster.members.obstacle) this.abandon(cluster.members.obstacle);
        // Free the clients of a node that is cut off, so that they can reach the new home through another node.
        else if (this.replica?.status.error !== '')
          this.abandon('this node can reach neither the lease store nor the log');
      }
    } else {
      this.follow(currentHome(membership.nodes.others()));
      if (this.role === 'standby') this.review(now);
    }
    this.announce();
  }

  /**
   * Notes a reload of the home's queues, also if the home has begun to hand them over since. Called for every change of
   * a lease, because the home may be gone by the next tick.
   */
  noticeReload(): void {
    const { lastHome, role } = this;
    if (role === 'opening' || role === 'home') return;
    const { nodes } = this.parts.membership;
    const home = currentHome(nodes.others());
    for (const { node, replica, queues, terms } of nodes.others()) {
      if (replica === undefined) continue;
      const wasHome = node === lastHome?.node && replica.run === lastHome.run;
      if (wasHome && queues !== lastHome.queues) {
        const homes = this.parts.homes();
        homes.isOutdated = queues !== this.parts.ownQueues();
        homes.inMemoryAtHome = replica.inMemory;
      }
      if (home === undefined ? wasHome : node === home.node) this.lastHome = { node, run: replica.run, queues, terms };
    }
  }

  private follow(home: ReturnType<typeof currentHome>): void {
    const { host, remote, homes } = this.parts;
    homes().current = home?.node;
    if (home === undefined || `${home.log} ${home.claim}` === this.followed) return;
    this.followed = `${home.log} ${home.claim}`;
    host.core.log.info({ home: home.node }, 'the queues have a new home node');
    remote.homeMoved();
    host.broker()?.homeMoved();
  }

  // ---- Taking over ----

  private review(now: number): void {
    const { membership, host, cluster, homes } = this.parts;
    const { replica, status } = this;
    if (replica === undefined || status === undefined) return;
    const others = [...membership.nodes.others()];
    const candidacy: Candidacy = { self: cluster.node, status, homes: homes().listed, others };
    this.waitFor(awaitedNodes(candidacy));
    // A node that has just joined gives the home time to rejoin too, as after an outage of NATS.
    const hasSettled = this.memberSince !== undefined && now - this.memberSince >= cluster.grace;
    if (
      !hasSettled ||
      status.state !== 'standby' ||
      !host.canServe() ||
      isClaimHeld(status.log, replica.claim, others)
    ) {
      this.vacantSince = undefined;
      return;
    }
    this.vacantSince ??= now;
    const before = predecessors(candidacy);
    if (before === undefined || now < this.nextAttempt) return;
    // Each earlier node gets a limited time, in case it is a member but cannot reach the log.
    const patience = (state: ReplicaStatus['state']) =>
      state === 'standby' ? cluster.lease / 2 : state === 'loading' ? cluster.grace : 0;
    if (now - this.vacantSince < before.reduce((sum, state) => sum + patience(state), 0)) return;
    void this.takeOver(replica, highestPosition(candidacy));
  }

  private waitFor(nodes: readonly string[]): void {
    if (nodes.some((node) => !this.awaited.includes(node)))
      this.parts.host.core.log.info({ nodes }, 'waiting for nodes that may have a store to move into the log');
    this.awaited = nodes;
  }

  private async takeOver(replica: QueueReplica, minimum: number): Promise<void> {
    const { host, remote, homes, cluster } = this.parts;
    this.move('claiming');
    const store = await replica.takeOver(replica.claim?.sequence ?? 0, minimum);
    if (store === undefined || host.core.isDraining) {
      this.claim = store?.claim ?? this.claim;
      await store?.close();
      this.nextAttempt = this.now() + RETRY_MS;
      this.move('standby');
      return;
    }
    const hosted = new HostedQueues(host, store, remote, (isServing) => {
      homes().current = isServing ? cluster.node : undefined;
    });
    this.hosted = hosted;
    this.claim = store.claim;
    this.move('opening');
    store.onLost = (error) => void this.lose(hosted, error);
    store.onHindered = (reason, bytes) => this.makeWay(hosted, reason, bytes);
    try {
      await hosted.open();
    } catch (error) {
      const cause = error instanceof TrunklineError ? error : new TrunklineError('STORE_FAILED', String(error));
      store.abandon(cause);
      await this.lose(hosted, cause);
    }
    if (this.hosted !== hosted) return;
    this.move('home');
    this.lastHome = undefined;
    host.core.log.info({ claim: this.claim }, 'this node is the home of the queues');
  }

  // ---- Giving up ----

  private abandon(reason: string): void {
    this.hosted?.store.abandon(new TrunklineError('STORE_FAILED', reason));
  }

  /** Gives up the queues if a standby could commit. Otherwise they stay here, where consumers may still be served. */
  private makeWay(hosted: HostedQueues, reason: TrunklineError, bytes: number): void {
    const { membership, cluster } = this.parts;
    if (this.hosted !== hosted || this.memberSince === undefined) return;
    if (!hasSuccessor(this.replica!.status.log, [...membership.nodes.others()], bytes)) return;
    this.failure = { message: reason.message, until: this.now() + cluster.lease };
    hosted.store.abandon(reason);
  }

  private async lose(hosted: HostedQueues, { code, message }: TrunklineError): Promise<void> {
    if (this.hosted !== hosted) return;
    const { host, cluster } = this.parts;
    host.core.log.error(
      { failure: 'replication', code, error: message },
      'this node is no longer the home of the queues',
    );
    // If the queues did not even open, let the other nodes try first.
    if (this.role === 'opening') this.failure = { message, until: this.now() + cluster.lease };
    await this.close(hosted);
  }

  private async close(hosted: HostedQueues): Promise<void> {
    if (this.hosted !== hosted) return;
    this.hosted = undefined;
    const closed = hosted.close();
    this.move('closing');
    await closed;
    this.move('standby');
  }

  /**
   * Hands the queues over if this node is their home. A node that is shutting down never takes them over.
   * @param lastWrites See `HostedQueues.handOver`.
   */
  async leave(lastWrites: () => Promise<void>): Promise<void> {
    const { hosted, role } = this;
    const { host, cluster } = this.parts;
    this.announce();
    if (hosted === undefined) return;
    if (role === 'home') {
      await hosted.handOver(cluster.lease, lastWrites);
      if (this.hosted === hosted) host.core.log.info({}, 'handed over the queues');
    } else this.abandon('this node is stopping');
    await this.close(hosted);
    await hosted.close();
  }

  stop(): void {
    this.parts.host.core.context.timers.stop(this.timer);
  }
}
