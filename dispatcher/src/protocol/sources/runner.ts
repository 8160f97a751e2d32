import { NO_SERVICE, payload, Type } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { type Claim, Rank, UNUSED } from '../../sources/election.js';

/** Share of the heartbeat timeout for which a grant is valid. A grant thus expires before its runner is replaced. */
const GRANT_FRACTION = 0.8;

/** One source of one runner. */
export class Candidacy {
  /** The reported codes that the runner has offered and that the forwarding table routes to it. */
  codes: readonly number[] = [];
  /**
   * - standby: another runner is active, or this one is unavailable.
   * - claimed: elected, until the other nodes can see the claim.
   * - granted: active.
   * - revoked: told to stop, until the runner confirms that.
   */
  state: 'standby' | 'claimed' | 'granted' | 'revoked' = 'standby';
  /** Whether the runner gets the streams. An unresponsive runner keeps them until another one is elected. */
  isServing = false;
  /** The number of the answer that revoked the grant. */
  revokedIn = 0;
  /** See `Claim.left`. */
  left: number | undefined = undefined;
  /** The fingerprint of the credentials that was last examined. */
  credentials: number | undefined = undefined;

  constructor(public reported: payload.SourceClaim) {}

  /** Ends the tenure. `isConfirmed` tells whether the latest report was sent after the runner had stopped. */
  release(isConfirmed: boolean): void {
    const { state, reported } = this;
    if (state === 'standby') return;
    this.left = state === 'claimed' ? UNUSED : isConfirmed && !reported.active ? reported.left : undefined;
    this.state = 'standby';
  }
}

/** The session of a process that runs sources (PROTOCOL.md §30.1). */
export class Runner {
  candidacies = new Map<string, Candidacy>();
  /** The time at which the session ended. The last claims remain for a while, so that other nodes see them. */
  closedAt: number | undefined = undefined;
  owesAnswer = false;
  private answers = 0;
  private reportedAt = 0;

  constructor(
    readonly peer: Peer,
    public report: payload.SourceReport,
  ) {}

  get id(): string {
    return this.report.runner;
  }

  /** Whether the runner cannot confirm anything. Its grants have then expired or were dropped with the session. */
  get isGone(): boolean {
    return this.closedAt !== undefined || this.peer.session.busy;
  }

  update(report: payload.SourceReport, now: number): void {
    const before = this.candidacies;
    this.report = report;
    this.reportedAt = now;
    this.owesAnswer = true;
    this.candidacies = new Map();
    for (const reported of report.claims) {
      const candidacy = before.get(reported.id) ?? new Candidacy(reported);
      candidacy.reported = reported;
      this.candidacies.set(reported.id, candidacy);
      if (report.closing || (candidacy.state === 'revoked' && report.answers >= candidacy.revokedIn))
        candidacy.release(true);
    }
  }

  claimOf({ codes, state, left, reported }: Candidacy, rank: number, now: number): Claim {
    const remaining = (ms: number) => Math.max(0, Math.ceil(this.reportedAt + ms - now)) || undefined;
    const held = state !== 'standby';
    return {
      runner: this.id,
      codes,
      rank: this.isGone || this.report.closing ? Rank.UNAVAILABLE : rank,
      held,
      left: held ? undefined : left,
      pause: remaining(reported.pauseMs),
      wait: remaining(reported.waitMs),
      pace: reported.pace || undefined,
      resets: reported.resets || undefined,
      credentials: reported.credentials || undefined,
      failing: reported.failing || undefined,
      resumed: reported.resumed || undefined,
    };
  }

  grant(candidacy: Candidacy): void {
    candidacy.state = 'granted';
    candidacy.isServing = true;
    this.owesAnswer = true;
  }

  revoke(candidacy: Candidacy): void {
    if (candidacy.state === 'claimed') candidacy.release(true);
    if (candidacy.state !== 'granted') return;
    candidacy.state = 'revoked';
    candidacy.revokedIn = this.answers + 1;
    this.owesAnswer = true;
  }

  /** Answers the latest report. A grant is valid from the time of that report, so no delay can prolong it. */
  answer(
    { maxGrant, ...standing }: { maxGrant: number } & Pick<payload.SourceGrants, 'clustered' | 'alone' | 'forgets'>,
    detailsOf: (candidacy: Candidacy) => Omit<payload.SourceGrant, 'id' | 'granted'>,
  ): void {
    const { session } = this.peer;
    this.owesAnswer = false;
    this.answers++;
    const grants = [...this.candidacies].map(([id, candidacy]) => ({
      id,
      granted: candidacy.state === 'granted',
      ...detailsOf(candidacy),
    }));
    const validMs = Math.floor(Math.min(maxGrant, GRANT_FRACTION * session.liveness.allowed));
    session.send(
      { type: Type.STATUS, code: NO_SERVICE },
      payload.sourceGrants.encode({ time: this.report.time, validMs, grants, ...standing }),
    );
  }
}
