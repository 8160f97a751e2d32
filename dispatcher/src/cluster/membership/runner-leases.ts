import type { RunnerCluster } from '../../protocol/sources/source-runners.js';
import type { Claim } from '../../sources/election.js';
import type { Report } from '../../sources/ledger.js';
import type { ClusterOptions, Lease } from '../ports.js';
import type { Membership } from './membership.js';

/** Maximum number of claims in a lease. The claims of active runners come first. */
const MAX_CLAIMS = 1024;
/** Extension of a pause that is published at once, in ms. Smaller ones are the delay of a report. */
const EXTENSION = 500;

/** Exchanges the claims of source runners with the other nodes, through the leases. */
export class RunnerLeases implements RunnerCluster {
  private claims: readonly Claim[] = [];
  private claimedAt = 0;
  /** The time at which each lease was first seen, to which its durations refer. */
  private readonly seenAt = new WeakMap<Lease, number>();

  constructor(
    private readonly membership: Membership,
    private readonly cluster: ClusterOptions,
    private readonly now: () => number,
  ) {}

  get self(): string {
    return this.cluster.node;
  }

  get isJoining(): boolean {
    return this.membership.state === 'joining';
  }

  get term(): number {
    return this.membership.term.value;
  }

  /** A leaving node keeps its sources until its streams move. */
  get mayRun(): boolean {
    const { membership, cluster } = this;
    return membership.mayOwn && (membership.nodes.get(cluster.node)?.lease.share ?? 0) > 0;
  }

  get isAlone(): boolean {
    return this.membership.isAlone;
  }

  get maxGrant(): number {
    return this.cluster.lease / 2;
  }

  /** The value of `Lease.runners`. */
  get published(): readonly Claim[] {
    return this.claims;
  }

  others(): Report[] {
    return [...this.membership.nodes.others()].map((lease) => {
      const at = this.seenAt.get(lease) ?? this.now();
      this.seenAt.set(lease, at);
      return { node: lease.node, at, claims: lease.runners };
    });
  }

  publish(all: readonly Claim[]): void {
    const claims = all.toSorted((a, b) => +b.held - +a.held).slice(0, MAX_CLAIMS);
    const before = this.claims;
    const elapsed = this.now() - this.claimedAt;
    const isLonger = (ms = 0, was = 0) => ms > Math.max(0, was - elapsed) + EXTENSION;
    const hasChanged = (claim: Claim, at: number) => {
      const was = before[at]!;
      return textOf(claim) !== textOf(was) || isLonger(claim.pause, was.pause) || isLonger(claim.wait, was.wait);
    };
    this.claims = claims;
    this.claimedAt += elapsed;
    if (claims.length !== before.length || claims.some(hasChanged)) this.membership.rewriteLease();
  }

  isStored({ runner, codes }: Claim): boolean {
    const { membership, cluster } = this;
    // A node that keeps serving without NATS must also be able to replace a runner.
    if (membership.isAlone) return true;
    const stored = membership.nodes.get(cluster.node)?.lease.runners ?? [];
    return stored.some((claim) => claim.held && claim.runner === runner && claim.codes.includes(codes[0]!));
  }
}

const textOf = ({ runner, codes, rank, held, left, failing, resumed, resets, credentials }: Claim): string =>
  [runner, rank, held, left, failing, resumed, resets, credentials, codes].join();
