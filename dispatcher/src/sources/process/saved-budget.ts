import type { Clock } from '@trunkline/proto/internal';
import type { Budget } from './budget.js';
import { type Keepers, SavedQuota } from './saved-quota.js';
import type { SealedRecord } from './sealed-record.js';

/** Duration of a reservation, in ms. After a crash, the bucket has not refilled during the rest of it. */
const RESERVED_FOR = 3_600_000;
/** Share of the burst that a reservation covers beyond the request that needs it. */
const RESERVED_SHARE = 1 / 4;
const NAME = 'bucket';
/** The name of the latest reset that has been applied. */
const RESET = 'reset';

/** States that the bucket has at least `left` tokens up to the Unix time `until`, and refills from then on. */
interface Bound {
  readonly left: number;
  readonly until: number;
}

/**
 * Stores a lower bound of a token bucket before requests are sent, so that no restart or crash refills it. An idle
 * source stays above its bound and a saturated one has the bound 0, so a source needs at most four writes an hour.
 */
export class SavedBudget {
  bucket: Pick<Budget, 'level' | 'quota' | 'lowerTo'> | undefined = undefined;
  /** Used instead of the bound by budgets that refill slowly. */
  readonly quota: SavedQuota;
  private reservation: (Bound & { readonly record: SealedRecord; isStored: boolean }) | undefined = undefined;
  /** The last value that this runner has written or applied. */
  private known: string | undefined = undefined;

  constructor(
    private readonly state: { readonly budget: SealedRecord | undefined },
    private readonly keepers: Keepers,
    clock: Clock,
  ) {
    this.quota = new SavedQuota(state, keepers, clock);
  }

  /** Applies what another process has spent. Called when the source becomes active, and its record is thus current. */
  restore(): void {
    this.quota.restore();
    const text = this.state.budget?.get(NAME);
    if (text === this.known) return;
    this.known = text;
    this.reservation = undefined;
    if (text === undefined || this.bucket?.quota !== undefined) return;
    const { left, until } = JSON.parse(text) as Bound;
    this.bucket?.lowerTo(left, Math.max(0, Date.now() - until));
  }

  /** Returns whether the stored bound allows a request that leaves `left` tokens. If not, it stores one that does. */
  reserve(left: number, burst: number): boolean {
    const record = this.state.budget!;
    const now = Date.now();
    if (this.reservation?.record !== record || left < this.reservation.left || now > this.reservation.until) {
      const ahead = Math.floor(burst * RESERVED_SHARE);
      const bound = { left: Math.max(0, Math.floor(left) - ahead), until: now + RESERVED_FOR };
      this.reservation = { ...bound, record, isStored: false };
      this.write(record, bound);
    }
    this.reservation.isStored ||= this.keepers.hasStored(record);
    return this.reservation.isStored;
  }

  /** Forgets what has been spent. Returns false if any runner has applied this reset before. */
  reset(version: number): boolean {
    const record = this.state.budget;
    if (version === 0 || record === undefined || version <= Number(record.get(RESET) ?? 0)) return false;
    record.set(RESET, String(version));
    record.set(NAME, undefined);
    this.known = undefined;
    this.reservation = undefined;
    this.quota.reset();
    return true;
  }

  /** Gives the unused part of the reservation back. The source must have been active until now. */
  release(): void {
    this.quota.release();
    const { reservation, bucket } = this;
    this.reservation = undefined;
    if (reservation === undefined || reservation.record.get(NAME) !== this.known) return;
    this.write(reservation.record, { left: bucket!.level, until: Date.now() });
  }

  private write(record: SealedRecord, bound: Bound): void {
    this.known = JSON.stringify(bound);
    record.set(NAME, this.known);
    record.seal();
    this.keepers.reportSoon();
  }
}
