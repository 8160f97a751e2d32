// Decides which runner is active. A source is identified by its service codes, because names are chosen per file and
// only the codes are authorized. All cluster nodes apply these rules to the same claims, and so agree.

/** The priority of a runner. A node's own process yields to `trunkline sources`, which an operator has placed. */
export const Rank = { UNAVAILABLE: 0, OWN: 1, EXTERNAL: 2 } as const;

/** Stands for the providers that take no part in the election, because they are not runners. */
export const OTHER_PROVIDERS = '';

/** The value of `Claim.left` for a runner that has held a source but was never activated. */
export const UNUSED = 2 ** 31;

/** A runner's bid for one source at one dispatcher. A cluster node lists its claims in its lease. */
export interface Claim {
  /** Random ID of the runner process. */
  readonly runner: string;
  readonly codes: readonly number[];
  readonly rank: number;
  /** Whether the runner may be active. No other runner is activated until this is false. */
  readonly held: boolean;
  /** The requests that were left in the bucket, once the runner has stopped in an orderly way. */
  readonly left?: number | undefined;
  /** Remaining duration of the pause that the server has asked for, in ms. */
  readonly pause?: number | undefined;
  /** Time until a feed may be dialed again, in ms. */
  readonly wait?: number | undefined;
  /** The share of the budget's rate that is in use, in thousandths. */
  readonly pace?: number | undefined;
  /** Whether the source does not work at this runner. */
  readonly failing?: boolean | undefined;
  /** The latest lifting of a pause that the runner has applied. */
  readonly resumed?: number | undefined;
  /** Whether the source has a budget that the runner and its node can reset. */
  readonly resets?: boolean | undefined;
  /** The fingerprint of the runner's credentials. */
  readonly credentials?: number | undefined;
}

export class ClaimIndex {
  private readonly byCode = new Map<number, Claim[]>();

  constructor(claims: Iterable<Claim> = []) {
    for (const claim of claims) this.add(claim);
  }

  add(claim: Claim): void {
    for (const code of claim.codes) this.byCode.getOrInsert(code, []).push(claim);
  }

  of(code: number): readonly Claim[] {
    return this.byCode.get(code) ?? [];
  }

  /** Whether another runner has a claim to one of the same codes. */
  contests({ runner, codes, rank }: Claim): boolean {
    // Only a node's own process yields to other providers, between which an operator may have set up a failover.
    const isRival = (other: Claim) =>
      other.runner !== runner && (other.runner !== OTHER_PROVIDERS || rank === Rank.OWN);
    return codes.some((code) => this.of(code).some(isRival));
  }
}

/** Returns the claims whose runners should be active. Within a rank, the active runner keeps its source. */
export function elect(claims: readonly Claim[]): ClaimIndex {
  const winners = new ClaimIndex(claims.filter(({ runner }) => runner === OTHER_PROVIDERS));
  const candidates = claims.filter(({ runner, rank }) => runner !== OTHER_PROVIDERS && rank !== Rank.UNAVAILABLE);
  candidates.sort(
    (a, b) => b.rank - a.rank || +b.held - +a.held || (a.runner < b.runner ? -1 : +(a.runner > b.runner)),
  );
  for (const claim of candidates) if (!winners.contests(claim)) winners.add(claim);
  return winners;
}

/**
 * Returns the claim as it takes part in the election. A failing runner is unavailable while others that are not failing
 * can serve all of its codes.
 */
export function yielding(claim: Claim, all: ClaimIndex): Claim {
  const isAble = ({ runner, rank, failing }: Claim) =>
    runner !== claim.runner && runner !== OTHER_PROVIDERS && rank !== Rank.UNAVAILABLE && failing !== true;
  const yields = claim.failing === true && claim.codes.every((code) => all.of(code).some(isAble));
  return yields ? { ...claim, rank: Rank.UNAVAILABLE } : claim;
}

/** Whether a value from a lease is a list of claims. */
export function isClaims(value: unknown): boolean {
  const isCount = (number: unknown) => Number.isSafeInteger(number) && (number as number) >= 0;
  const isClaim = ({ runner, codes, rank, held, left = 0, pause = 0, wait = 0, pace = 0, resumed = 0 }: Claim) =>
    typeof runner === 'string' &&
    typeof held === 'boolean' &&
    Array.isArray(codes) &&
    [...codes, rank, left, pause, wait, pace, resumed].every(isCount);
  return Array.isArray(value) && value.every((claim) => typeof claim === 'object' && claim !== null && isClaim(claim));
}
