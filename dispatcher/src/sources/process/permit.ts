import type { Clock, payload } from '@trunkline/proto/internal';

/** Interval at which work that waits for a permit checks it again, in ms. */
export const PERMIT_POLL = 20;

/** What a source leaves to the runner that continues it. */
export type Standing = Pick<payload.SourceClaim, 'left' | 'pauseMs' | 'waitMs' | 'pace'>;

/** The right to contact a source. A source must check it before every request and connection attempt. */
export interface Permit {
  /** Reads the clock, so that the answer is right immediately after the process has been suspended. */
  readonly isValid: boolean;
  /** Reports a new pause or connection attempt to the dispatchers at once, in case this process is about to die. */
  changed(): void;
}

/** The permit of a source that no other process runs. */
export const UNLIMITED: Permit = { isValid: true, changed() {} };

/** What a permit does to its source. */
export interface PermitEvents {
  changed(): void;
  /** Another runner has taken over, so connections and remembered values are outdated. */
  superseded(): void;
  /** The source becomes active, and continues from another runner's state. */
  inherit(handover: payload.SourceHandover): void;
}

/** The grants that the dispatchers have given for one source. One valid grant is enough. */
export class Grants implements Permit {
  /** The end of each dispatcher's grant. */
  private readonly validUntil = new Map<object, number>();
  /** The latest news of other runners. A standby keeps it, because a restarted dispatcher knows nothing. */
  private handover:
    | { readonly fields: payload.SourceHandover; readonly at: number; readonly endsAt: number }
    | undefined = undefined;
  private grantedAt = Number.NEGATIVE_INFINITY;
  private isUsed = false;

  constructor(
    private readonly clock: Clock,
    private readonly events: PermitEvents,
  ) {}

  get isValid(): boolean {
    const now = this.clock.now();
    for (const until of this.validUntil.values()) if (now < until) return true;
    return false;
  }

  changed(): void {
    this.events.changed();
  }

  /** Notes what a dispatcher knows of other runners. One that is in use may go on for `validMs`. */
  learn(fields: payload.SourceHandover, validMs: number): void {
    const at = this.clock.now();
    const endsAt = fields.inUse ? at + validMs : at - fields.idleMs;
    this.handover = { fields, at, endsAt };
    if (!this.isUsed || this.isValid || endsAt <= this.grantedAt) return;
    this.isUsed = false;
    this.events.superseded();
  }

  /** Replaces the grant of one dispatcher. Returns true if that dispatcher has begun or ended a grant. */
  set(dispatcher: object, until: number | undefined): boolean {
    const now = this.clock.now();
    if (until === undefined || until <= now) return this.validUntil.delete(dispatcher);
    if (!this.isValid) this.activate(now);
    this.grantedAt = now;
    const isNew = !this.validUntil.has(dispatcher);
    this.validUntil.set(dispatcher, until);
    return isNew;
  }

  /** Ends all grants that were given before the source needed other records. The next answers renew them. */
  suspend(): void {
    this.validUntil.clear();
  }

  /** Forgets the pause and the lowered pace of other runners. */
  resume(): void {
    const { handover } = this;
    if (handover !== undefined) this.handover = { ...handover, fields: { ...handover.fields, pauseMs: 0, pace: 0 } };
  }

  private activate(now: number): void {
    const { handover } = this;
    this.isUsed = true;
    this.handover = undefined;
    // A grant that has merely lapsed changes nothing.
    if (handover === undefined || handover.endsAt <= this.grantedAt) return;
    const { fields, at, endsAt } = handover;
    const remaining = (ms: number) => Math.max(0, at + ms - now);
    const idleMs = Math.max(0, now - endsAt);
    this.events.inherit({ ...fields, idleMs, pauseMs: remaining(fields.pauseMs), waitMs: remaining(fields.waitMs) });
  }
}
