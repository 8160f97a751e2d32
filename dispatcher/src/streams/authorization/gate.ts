// Enforces one decision of an authorizer at the dispatcher of its user (PROTOCOL.md §46.4):
//
// 1. A request passes while the decision is `allowed`, and is refused while it is `denied`. It is parked otherwise, and
//    while an invalidation awaits its run.
// 2. The subscriptions that have passed are cut off when the decision changes, before the next response of any stream,
//    or when an invalidation has awaited its run for too long.
// 3. A command that has passed starts only while a request would pass.
// 4. The gate keeps the decision's stream open while it has requests or subscriptions, and then lets it linger.
import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import type { Ending } from '../../providers/upstream.js';
import { declaresRuns } from '../../routing/service.js';
import { pause, revocationOf, revoke } from '../delivery/announcements.js';
import type { StreamMember } from '../delivery/member.js';
import { UNCERTAIN_DECISION_INTERVAL } from '../queries/freshness.js';
import type { Stream } from '../stream.js';
import type { Deadlines } from './deadlines.js';
import { type Decision, decisionOf } from './decision.js';
import type { Parked } from './parked.js';
import { noteDecision, noteRefusal } from './refusals.js';

/**
 * How long an unused decision stays open, and a paused subscription's stream, in ms. A reconnect then needs no new run.
 * @limit An unused `true` of an authorizer, and the stream of a paused subscription | {ms} | The stream closes, unless
 * its `linger` is longer.
 */
const LINGER = 30_000;
/**
 * How long open subscriptions continue after an invalidation that no run has confirmed, in ms.
 * @limit Wait for an invalidated authorizer | {ms} | Its open subscriptions pause.
 */
export const GRACE = 2000;
/** Interval for checking whether the backlogs of ended subscriptions have been sent, in ms. */
const SWEEP = 1000;

/** What all gates of a dispatcher share. */
export interface GateOwner {
  readonly all: Set<Gate>;
  readonly byMember: WeakMap<StreamMember, Gate>;
  readonly deadlines: Deadlines;
}

const hasBacklog = ({ newestEntry, peer }: StreamMember) => newestEntry !== undefined && peer.session.state === 'open';

export class Gate implements TimerOwner {
  private readonly members = new Set<StreamMember>();
  /** The subscriptions whose stream has ended while they had a backlog, which a denial must still discard. */
  private readonly draining = new Set<StreamMember>();
  readonly parked = new Set<Parked>();
  private readonly sweep = new Timer(this);
  private readonly grace = new Timer({ onTimer: () => this.review() });
  private ending: Ending | undefined = undefined;
  private isDue = false;

  /** @param usage The streams of the user, toward whose limit a lingering decision counts. */
  constructor(
    private readonly owner: GateOwner,
    readonly stream: Stream,
    private readonly usage: Peer['streams'],
  ) {
    owner.all.add(this);
    owner.deadlines.watch(stream);
    const state = stream.ensureState();
    state.gate = this;
    state.onFreshness = () => this.review();
    stream.pin();
    this.reviewSoon();
  }

  private get authorizer(): string {
    return `the authorizer ${this.stream.service.definition.name}`;
  }

  /** An answer that an invalidation has overtaken neither admits nor refuses a request. */
  private get confirmedDecision(): Decision {
    return this.stream.freshness?.isOutdated ? 'undecided' : decisionOf(this.stream);
  }

  get isOpen(): boolean {
    return this.confirmedDecision === 'allowed' && !this.owner.deadlines.wasSuspended;
  }

  /** Time until the open subscriptions pause because of an invalidation, in ms. */
  private get graceLeft(): number {
    const { freshness, core } = this.stream;
    if (freshness?.outdatedSince === undefined) return Number.POSITIVE_INFINITY;
    // An invalidation that this node has missed can be one interval older than the one that it assumes.
    return freshness.outdatedSince + GRACE - (freshness.isUncertain ? UNCERTAIN_DECISION_INTERVAL : 0) - core.now();
  }

  /** Explains why requests wait. */
  get obstacle(): { readonly code: 'NOT_PROVIDED' | 'TIMEOUT'; readonly message: string } {
    const { stream, authorizer } = this;
    if (stream.source?.isBackingOff)
      return { code: 'TIMEOUT', message: `${authorizer} has failed and is being retried` };
    if (!stream.served) return { code: 'NOT_PROVIDED', message: `${authorizer} has no provider` };
    return {
      code: 'TIMEOUT',
      message: `${authorizer} ${stream.status === 'stale' ? 'is unavailable' : 'has not decided'}`,
    };
  }

  /** The error of a decision that admits nobody and will not be waited for. */
  private refusalAt(decision: Decision): Ending | undefined {
    if (this.ending !== undefined) return this.ending;
    if (decision === 'denied') return this.denial;
    return decision === 'invalid' ? { code: 'REFUSED', message: `${this.authorizer} has sent no boolean` } : undefined;
  }

  private get denial(): Ending {
    return { code: 'FORBIDDEN', message: `${this.authorizer} does not allow this user these params` };
  }

  /**
   * Returns false if a request has to be parked. A new request does not overtake those that are.
   * @param isNew False if the request has been parked before.
   * @throws TrunklineError if the request is refused.
   */
  admits(peer: Peer, code: number, isNew: boolean): boolean {
    // A node that may have missed an invalidation assumes one for each request, but not again for its retry.
    if (isNew) this.stream.freshness?.mustWait();
    const decision = this.parked.size > 0 ? 'undecided' : this.confirmedDecision;
    const refusal = this.refusalAt(decision);
    if (refusal === undefined) return decision === 'allowed';
    noteRefusal(peer, code, this.stream, refusal);
    throw new TrunklineError(refusal.code, refusal.message, refusal);
  }

  add(member: StreamMember): void {
    this.members.add(member);
    this.owner.byMember.set(member, this);
    // A command does not start while its caller is disconnected.
    if (member.lane.stream.command?.isWaiting) this.reviewSoon();
  }

  left(member: StreamMember): void {
    if (!this.members.delete(member)) return;
    if (hasBacklog(member) && member.lane.stream.command === undefined) this.draining.add(member);
    if (this.members.size === 0 || this.draining.size > 0) this.reviewSoon();
  }

  /** An authorizer that ends is an error. As an interruption, it would be run again without pause. */
  ended({ code, message, retryable = false }: Ending): void {
    const { authorizer } = this;
    if (code === 'FORBIDDEN' && !retryable) this.ending = this.denial;
    else if (code === 'PARAMS_INVALID') this.ending = { code, message, retryable };
    else if (code === 'HANDLER_FAILED') this.ending = { code, message: `${authorizer} has failed`, retryable: true };
    else
      this.ending = { code: 'REFUSED', message: `${authorizer} must stay open, but has ended with ${code}`, retryable };
  }

  /** Called after every change of the decision's stream. */
  review(): void {
    this.cutOff();
    this.reviewSoon();
  }

  /** Requests are admitted after the current event, which may be in the middle of a delivery. */
  reviewSoon(): void {
    if (this.isDue) return;
    this.isDue = true;
    this.stream.core.context.flusher.add(this);
  }

  /** Even an overtaken `false` ends subscriptions, because it is newer than the `true` that has admitted them. */
  private cutOff(): void {
    const decision = decisionOf(this.stream);
    const refusal = this.refusalAt(decision);
    if (refusal !== undefined) this.revokeAll(refusal);
    else if (this.graceLeft <= 0) this.pauseAll('withRuns');
    else if (decision === 'undecided') this.pauseAll('withoutRuns');
    const { isOpen } = this;
    for (const { lane } of this.members)
      if (isOpen) lane.stream.command?.resume();
      else lane.stream.command?.withhold();
  }

  /** Ends the grace period of an outdated decision early. */
  expire(): void {
    this.pauseAll('withRuns');
  }

  private revokeAll(refusal: Ending): void {
    for (const member of this.members) {
      const { stream } = member.lane;
      // The command with which a user leaves a team must get its answer.
      if (stream.command?.isWaiting === false) continue;
      noteRefusal(member.peer, stream.code, this.stream, refusal);
      if (stream.command === undefined) revoke(member, refusal);
      else stream.end(refusal);
    }
    for (const member of this.draining)
      if (hasBacklog(member)) member.sendEndNow(revocationOf(member, refusal), refusal);
    this.draining.clear();
  }

  /** A mere interruption spares the runs of calls, because every deployment of a backend causes one. */
  private pauseAll(extent: 'withRuns' | 'withoutRuns'): void {
    for (const member of this.members) {
      const { stream } = member.lane;
      if (stream.command !== undefined || (extent === 'withoutRuns' && declaresRuns(stream.service.definition)))
        continue;
      stream.ensureLinger().hold(LINGER);
      pause(member, this.obstacle.message);
    }
  }

  flush(): void {
    const { stream, ending, confirmedDecision: decision } = this;
    this.isDue = false;
    if (decision === 'allowed' || decision === 'denied') noteDecision(stream);
    this.cutOff();
    if (ending !== undefined)
      for (const parked of this.parked) {
        noteRefusal(parked.peer, parked.code, this.stream, ending);
        parked.refuse(ending);
      }
    else if (decision !== 'undecided' || stream.isClosed) this.retryParked();
    this.awaitRun();
    this.onTimer();
  }

  /** Times the grace period of an outdated decision, and tells the provider if requests wait for its run. */
  private awaitRun(): void {
    const { stream, grace, graceLeft, parked } = this;
    const { timers } = stream.core.context;
    timers.stop(grace);
    this.owner.deadlines.endGrace(this);
    if (stream.isClosed || !stream.freshness?.isOutdated) return;
    if (graceLeft > 0 && this.members.size > 0) {
      timers.start(grace, Math.ceil(graceLeft));
      this.owner.deadlines.beginGrace(this, stream.core.now() + graceLeft);
    }
    if (parked.size > 0)
      stream.freshness.wait('gate', { isWanted: () => parked.size > 0, done: () => this.reviewSoon() });
  }

  /** Repeats the whole admission of the parked requests, because their role or service may have changed. */
  retryParked(): void {
    const waiting = [...this.parked];
    for (const parked of waiting) parked.cancel();
    for (const parked of waiting) parked.retry();
  }

  onTimer(): void {
    const { stream, draining, sweep } = this;
    const { timers } = stream.core.context;
    for (const member of draining) if (!hasBacklog(member)) draining.delete(member);
    if (draining.size === 0) timers.stop(sweep);
    else if (!sweep.active) timers.start(sweep, SWEEP);
    if (this.members.size + draining.size + this.parked.size === 0) this.release();
  }

  /**
   * A denial is not kept, or a user who has just joined would be refused. An unanswered run is, or clients that time out
   * and retry would restart it forever.
   */
  private release(): void {
    const { stream } = this;
    if (!this.owner.all.delete(this)) return;
    this.owner.deadlines.endGrace(this);
    const state = stream.ensureState();
    state.gate = undefined;
    state.onFreshness = undefined;
    if (stream.isClosed) return;
    stream.unpin(this.refusalAt(decisionOf(stream)) === undefined ? LINGER : 0);
    if (stream.linger?.isUnused) stream.linger.charge(this.usage);
  }
}
