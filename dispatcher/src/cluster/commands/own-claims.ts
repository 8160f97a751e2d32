import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { OUTCOME_LIFETIME } from '../../streams/commands/kept-outcomes.js';
import type { Outcome } from '../../streams/commands/outcome-list.js';
import { hexText } from '../membership/membership.js';
import type { ClaimEntry, ClaimStore } from '../ports.js';

/** Age at which the claim of a command that has not ended is written again, in ms. */
const RENEW_AFTER = 30_000;
/** Time after its last write at which a claim expires, in ms. It outlasts the outcome, which is kept from the command's end. */
export const CLAIM_LIFETIME = OUTCOME_LIFETIME + 2 * RENEW_AFTER;
/** Interval at which claims are renewed, and failed releases are repeated, in ms. */
const REVIEW_INTERVAL = 1000;

/** The failure of a write that has certainly had no effect. */
export class UnwrittenClaimError extends TrunklineError {}

/** What this node has written, or has tried to write, for one command. */
export class OwnClaim {
  /** A command is `open` until it ends, and `abandoned` if it ends without having started. */
  state: 'open' | 'ran' | 'abandoned' = 'open';
  /** The revision that the next write expects. */
  revision = 0;
  /** Time of the last write that may have stored the claim. Undefined if none has. */
  writtenAt: number | undefined = undefined;
  isWriting = false;
  /** The nodes that wait for the end of the command. */
  readonly followers: ((outcome: Outcome | undefined) => void)[] = [];

  constructor(
    readonly id: string,
    readonly token: string,
  ) {}
}

/** Writes this node's claims, renews them while their commands last, and releases those that have not started. */
export class OwnClaims implements TimerOwner {
  /** By token. A claim stays until its command has ended and nothing remains to be written. */
  private readonly claims = new Map<string, OwnClaim>();
  /** Distinguishes the tokens of this process from those of an earlier one with the node's name. */
  private run: string | undefined = undefined;
  private count = 0;
  private writes = 0;
  private isReviewing = false;
  private readonly timer = new Timer(this);

  constructor(
    private readonly core: Core,
    private readonly store: ClaimStore,
    private readonly node: string,
  ) {}

  get size(): number {
    return this.claims.size;
  }

  get isBusy(): boolean {
    return this.writes > 0;
  }

  find(token: string): OwnClaim | undefined {
    return this.claims.get(token);
  }

  add(id: string): OwnClaim {
    this.run ??= hexText(this.core.context.random.bytes(6));
    const claim = new OwnClaim(id, this.run + (++this.count).toString(36));
    this.claims.set(claim.token, claim);
    if (!this.timer.active) this.core.context.timers.start(this.timer, REVIEW_INTERVAL);
    return claim;
  }

  /**
   * Stores a claim in place of the entry with the revision `previous`, and returns false after a conflict.
   * @throws TrunklineError if the store is unavailable or full.
   */
  async acquire(claim: OwnClaim, previous: number): Promise<boolean> {
    const { id, token, writtenAt } = claim;
    claim.revision = previous;
    claim.writtenAt = this.core.now();
    this.beginWrite(claim);
    try {
      const revision = await this.store.write(id, { node: this.node, token }, previous);
      if (revision === undefined) claim.writtenAt = writtenAt;
      else claim.revision = revision;
      return revision !== undefined;
    } catch (error) {
      if (error instanceof UnwrittenClaimError) claim.writtenAt = writtenAt;
      throw error;
    } finally {
      this.endWrite(claim);
      if (claim.state !== 'open') void this.update(claim);
    }
  }

  /** @param outcome Undefined if the command has not started. */
  ended(claim: OwnClaim, outcome: Outcome | undefined): void {
    claim.state = outcome === undefined ? 'abandoned' : 'ran';
    for (const follower of claim.followers.splice(0)) follower(outcome);
    void this.update(claim);
  }

  private needsWrite({ state, writtenAt, isWriting }: OwnClaim): boolean {
    if (isWriting || writtenAt === undefined) return false;
    const age = this.core.now() - writtenAt;
    if (state === 'abandoned') return age < CLAIM_LIFETIME;
    return age >= RENEW_AFTER && (state === 'open' || age < 2 * CLAIM_LIFETIME);
  }

  /** Renews or releases a claim as needed, and forgets it after its command. Returns false if the store has failed. */
  private async update(claim: OwnClaim): Promise<boolean> {
    while (this.needsWrite(claim)) {
      this.beginWrite(claim);
      try {
        await this.rewrite(claim);
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        return false;
      } finally {
        this.endWrite(claim);
      }
    }
    if (claim.state !== 'open' && !claim.isWriting) this.claims.delete(claim.token);
    return true;
  }

  /** A release is written even if there is no entry, because it makes a delayed write of the claim fail. */
  private async rewrite(claim: OwnClaim): Promise<void> {
    const { id, token } = claim;
    const written = claim.state === 'abandoned' ? undefined : { node: this.node, token };
    const now = this.core.now();
    const revision = await this.store.write(id, written, claim.revision);
    if (revision !== undefined) {
      claim.revision = revision;
      claim.writtenAt = written && now;
      return;
    }
    const entry = await this.store.read(id);
    if (isTakenOver(claim, entry)) claim.writtenAt = undefined;
    else claim.revision = entry?.revision ?? 0;
  }

  private beginWrite(claim: OwnClaim): void {
    claim.isWriting = true;
    this.writes++;
  }

  private endWrite(claim: OwnClaim): void {
    claim.isWriting = false;
    this.writes--;
  }

  onTimer(): void {
    if (this.claims.size === 0) return;
    this.core.context.timers.start(this.timer, REVIEW_INTERVAL);
    if (!this.isReviewing) void this.review();
  }

  /** Writes the other claims only if the first write succeeds, so that an outage costs one write per interval. */
  private async review(): Promise<void> {
    this.isReviewing = true;
    const due = [...this.claims.values()].filter((claim) => claim.state !== 'open' || this.needsWrite(claim));
    for (const claim of due) if (!this.needsWrite(claim)) void this.update(claim);
    const first = due.find((claim) => this.needsWrite(claim));
    if (first !== undefined && (await this.update(first))) await Promise.all(due.map((claim) => this.update(claim)));
    this.isReviewing = false;
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.claims.clear();
  }
}

/** Whether another command has claimed the key since the revision that this claim expects. */
const isTakenOver = ({ token, revision }: OwnClaim, entry: ClaimEntry | undefined): boolean =>
  entry?.claim !== undefined && entry.claim.token !== token && entry.revision !== revision;
