import type { Clock } from '@trunkline/proto/internal';
import type { Limit } from './budget.js';
import { PERMIT_POLL } from './permit.js';
import type { SealedRecord } from './sealed-record.js';

/**
 * A reservation covers this share of the budget's requests and of its period. It is less than the margin of the token
 * bucket, so a source that is never restarted does not wait for its quota.
 */
const SHARE = 1 / 32;
/** A reservation must outlast its own write, in ms. */
const SHORTEST_RESERVATION = 15_000;
/** Maximum number of entries. Only frequent restarts reach it, and the oldest two are then merged. */
const MAX_ENTRIES = 200;
const NAME = 'quota';

/** States that at most `count` requests were sent, the last no later than `until`. Stored with Unix times. */
interface Entry {
  count: number;
  until: number;
}

/** The dispatchers that keep the record. */
export interface Keepers {
  reportSoon(): void;
  hasStored(record: SealedRecord): boolean;
}

/** Counts the requests of the last period, and stores them ahead of time, so that no restart or crash forgets one. */
export class SavedQuota {
  /** Oldest first. */
  private entries: Entry[] = [];
  /** `spent` is the part of the reservation that has been used. */
  private reservation: (Entry & { readonly spent: Entry; readonly record: SealedRecord }) | undefined = undefined;
  /** The last value that this runner has written or applied. */
  private known: string | undefined = undefined;

  constructor(
    private readonly state: { readonly budget: SealedRecord | undefined },
    private readonly keepers: Keepers,
    private readonly clock: Clock,
  ) {}

  /** Takes over what another process has spent. */
  restore(): void {
    const text = this.state.budget?.get(NAME);
    if (text === this.known) return;
    this.known = text;
    this.reservation = undefined;
    const entries = JSON.parse(text ?? '[]') as Entry[];
    this.entries = entries.map(({ count, until }) => ({
      count,
      until: this.clock.now() - Math.max(0, Date.now() - until),
    }));
  }

  /** Returns the number of requests that the quota still allows. */
  left({ requests, per }: Limit): number {
    const start = this.clock.now() - per;
    const spent = this.spent().reduce((sum, { count, until }) => sum + (until > start ? count : 0), 0);
    return Math.max(0, requests - spent);
  }

  /** Returns the time until the quota allows a request again, in ms. */
  spentFor(limit: Limit): number {
    if (this.left(limit) > 0) return 0;
    const start = this.clock.now() - limit.per;
    // A lowered budget can need more than the oldest entry to expire.
    let room = limit.requests;
    const filling = this.spent().findLast(({ count }) => {
      room -= count;
      return room <= 0;
    });
    return Math.max(1, filling!.until - start);
  }

  /** Counts one request and returns 0, or returns the time until the next attempt, in ms. */
  take(limit: Limit): number {
    const record = this.state.budget!;
    const now = this.clock.now();
    const isRecent = ({ until }: Entry) => until > now - limit.per;
    const left = this.left(limit);
    if (left === 0) return this.spentFor(limit);
    let { reservation } = this;
    if (reservation?.record !== record || reservation.spent.count === reservation.count || now > reservation.until) {
      this.entries = this.spent().filter(isRecent);
      if (this.entries.length > MAX_ENTRIES) {
        const { count } = this.entries.shift()!;
        this.entries[0]!.count += count;
      }
      const count = Math.min(left, Math.max(2, Math.ceil(SHARE * limit.requests)));
      reservation = {
        count,
        until: now + Math.max(SHORTEST_RESERVATION, SHARE * limit.per),
        spent: { count: 0, until: now },
        record,
      };
      this.reservation = reservation;
      this.write(record, [...this.entries, reservation]);
    }
    if (reservation.spent.count === 0 && !this.keepers.hasStored(record)) return PERMIT_POLL;
    reservation.spent.count++;
    reservation.spent.until = now;
    return 0;
  }

  /** Takes back the count of a request that was not sent after all. */
  refund(): void {
    const { reservation } = this;
    const newest = this.spent().at(-1);
    // Without a reservation, another runner may own the record.
    if (reservation === undefined || newest === undefined || reservation.record.get(NAME) !== this.known) return;
    newest.count--;
    if (newest === reservation.spent) return;
    if (newest.count === 0) this.entries.pop();
    this.write(reservation.record, [...this.entries, reservation]);
  }

  reset(): void {
    this.entries = [];
    this.reservation = undefined;
    this.write(this.state.budget!, []);
  }

  /** Gives the unused part of the reservation back. */
  release(): void {
    const record = this.reservation?.record;
    this.entries = this.spent();
    this.reservation = undefined;
    if (record !== undefined && record.get(NAME) === this.known) this.write(record, this.entries);
  }

  private spent(): Entry[] {
    return this.reservation?.spent.count ? [...this.entries, this.reservation.spent] : this.entries;
  }

  private write(record: SealedRecord, entries: readonly Entry[]): void {
    const offset = Date.now() - this.clock.now();
    this.known = JSON.stringify(entries.map(({ count, until }) => ({ count, until: Math.ceil(until + offset) })));
    record.set(NAME, this.known);
    record.seal();
    this.keepers.reportSoon();
  }
}
