import type { payload } from '@trunkline/proto/internal';
import { isShared } from '@trunkline/publisher/internal';
import type { Spender } from '../budget-queue.js';
import type { Verdict } from '../error-rules.js';
import { type Effect, reactionTo } from '../failures.js';
import type { Outlet } from '../outlet.js';
import { backoff, type Leave, MAX_RETAINED_BYTES, type SourceSetting, Timeout } from '../source.js';
import { Triage } from '../triage.js';
import { ClockWatch } from './clock-watch.js';
import { FairQueue } from './fair-queue.js';
import { type Fetcher, isResponse, type Page, type Pass, type PolledService } from './fetcher.js';
import { ListCheck } from './list-check.js';
import { type Poll, type Reader, type Target, validityOf } from './poll.js';
import { PollTable } from './poll-table.js';
import { Restorer } from './restorer.js';
import { Results } from './results.js';
import { SavedResults } from './saved-results.js';
import { StateReader } from './state-reader.js';

/** Number of intervals without a poll after which a stream is stale. */
const LATE_INTERVALS = 3;
/** Time after which a poll is late whose streams are known to have outdated values, in ms. */
const OUTDATED_LATE = 2000;
/** Weight of the newest interval in the average interval. */
const SMOOTHING = 0.1;
/** Time for which a new key waits for others to share its request, in ms. */
const BATCH_DELAY = 50;
/** Number of times that a failed page is requested again before its list starts over, and the delay of each, in ms. */
const PAGE_REPEATS = 3;
const PAGE_REPEAT_DELAY = 1000;
/** Wait of a page for the budget from which its stream's reason names `burst`, in ms. */
const PAGE_WAIT = 100;
/** A lasting failure causes at most this many requests per interval. */
const RETRIES_PER_INTERVAL = 10;

/** A pass together with the polls that it serves. */
interface Job {
  readonly pass: Pass;
  polls: readonly Poll[];
  readonly isInvalidated: boolean;
  readonly scope: string | undefined;
  readonly validUntil: number;
  /** Number of consecutive failures of the current page. */
  repeats: number;
}

/** Polls the requests of one API or command that have subscribers, within one budget. */
export class Poller<Service extends PolledService> implements Spender {
  readonly table: PollTable<Service>;
  /** The polls that are due, each user's longest overdue first. New and running polls take turns, so that neither starves. */
  private readonly queues = { new: new FairQueue<Poll>(), running: new FairQueue<Poll>() };
  private readonly triage: Triage<Poll>;
  private isTurnOfNew = true;
  /** The passes that wait for their next request. They take turns with the queues. */
  private readonly continuing = new Set<Job>();
  private isTurnOfQueues = true;
  /** The polls that are backing off because the host could not be reached. */
  private readonly unreachable = new Set<Poll>();
  /** The passes in which a further page has had to wait for the budget. */
  private readonly starved = new WeakSet<Pass>();
  private readonly lastPolls = new WeakMap<Outlet, Poll>();
  private readonly nextRequest: Timeout;
  private readonly pauseEnd: Timeout;
  private readonly results: Results;
  private readonly saved: SavedResults;
  private readonly clockWatch: ClockWatch;
  readonly restorer: Restorer<Service>;
  /** Number of requests in progress. */
  running = 0;
  private averageInterval = 0;

  constructor(
    private readonly fetcher: Fetcher<Service>,
    setting: SourceSetting,
  ) {
    this.saved = new SavedResults(fetcher, setting);
    const { timers } = fetcher.context;
    this.nextRequest = new Timeout(timers, () => this.sendDueRequests());
    this.pauseEnd = new Timeout(timers, () => this.resume());
    this.results = new Results(fetcher, this.saved);
    const newPolls = {
      add: (poll: Poll, ticket?: number) => this.enqueue(this.queues.new, poll, ticket),
      delete: (poll: Poll) => {
        this.queues.new.delete(poll);
        poll.batched?.batch.due.delete(poll);
        // It can still fill a free place in the request of another key.
        poll.batched?.batch.waiting.add(poll);
      },
    };
    this.triage = new Triage(newPolls, fetcher, fetcher.limitedBy);
    this.table = new PollTable(fetcher, {
      onDue: (poll) => {
        if (poll.doubt !== undefined) this.settleDoubt(poll);
        else if (this.isQueued(poll) || this.restorer.isAwaited(poll) || poll.pass !== undefined) this.markLate(poll);
        else this.schedule(poll);
      },
      onRoom: (poll) => this.schedule(poll),
      onForget: (poll) => {
        this.dequeue(poll);
        this.unreachable.delete(poll);
        this.restorer.forget(poll);
      },
    });
    this.restorer = new Restorer(fetcher, this.saved, this.table, this.results, {
      schedule: (poll) => this.schedule(poll),
      dequeue: (poll) => this.dequeue(poll),
      outdated: (poll) => this.isQueued(poll) && poll.due.start(OUTDATED_LATE),
    });
    this.clockWatch = new ClockWatch(fetcher.context, () => this.restorer.clockStepped());
    fetcher.queue.onPause = () => this.markPaused();
  }

  /** @throws TrunklineError PARAMS_INVALID, LIMIT_EXCEEDED or REFUSED. */
  join(service: Service, outlet: Outlet): Leave {
    const { params } = outlet.subscription;
    if (service.saveResults) this.clockWatch.check();
    // A reload can return a stream to a poll that it has left earlier, and whose values are older than its own.
    const known = outlet.hasDelivered ? this.table.find({ service, params }) : undefined;
    if (known?.readers.size === 0 && known !== this.lastPolls.get(outlet)) this.table.forget(known);
    const mayJoin = service.once && isShared(outlet.subscription);
    const poll = mayJoin ? this.table.useUnsent({ service, params }) : this.table.use({ service, params });
    const hasOtherValue = poll !== this.lastPolls.get(outlet);
    this.lastPolls.set(outlet, poll);
    // A stream that a reload has moved keeps the state that it has.
    if (!outlet.hasDelivered) outlet.load.begin();
    const state = new StateReader(outlet, this.fetcher.statistics);
    const reader: Reader = { service, params, state, listCheck: new ListCheck(), version: 0, date: undefined };
    poll.readers.add(reader);
    poll.readersChanged();
    if (service.saveResults || poll.origin?.isRestored) this.restorer.restore(poll);
    const isDue = this.dueIn(poll) <= 0;
    if (this.pause > 0 && isDue) poll.delay = this.pauseReason;
    // A remembered value that is overdue would look current, so the stream waits for the next poll. A stream that a
    // reload has moved has that value already, in its former shape.
    const isOverdue = poll.succeededAt === undefined && poll.problem === undefined && (isDue || poll.isInvalidated);
    // That value is no newer than before the reload, so a stale stream stays stale. That of another poll can have any age.
    const isStale = outlet.isStale || (hasOtherValue && poll.pages !== undefined);
    if (isOverdue && isStale && outlet.isOutdated) this.markLate(poll);
    else if (!isOverdue || (outlet.isOutdated && poll.pages !== undefined)) this.results.deliver(poll, [reader]);
    outlet.onDemand = () => {
      this.regroup(poll);
      if (state.keepsEarlierRows && poll.pass === undefined && !poll.origin?.isRestored) {
        poll.isInvalidated = true;
        this.schedule(poll);
      }
      if (outlet.hasWorked && !outlet.hasDelivered && !outlet.isStale)
        outlet.setProblem(this.fetcher.statistics.reason('waiting for the first response since the takeover'));
    };
    this.triage.join(poll, outlet);
    this.regroup(poll);
    this.schedule(poll);
    // The history of a stream that comes from another node follows its first demand.
    if (poll.doubt !== undefined) poll.due.start(0);
    return () => this.leave(poll, reader);
  }

  /** Polls the requests that a pattern selects as soon as the budget allows, and again if they are in progress. */
  invalidate(service: Service, pattern: unknown, isComplete: boolean): void {
    if (service.every === undefined) return;
    const { polls, ids, spared } = this.table.select(service, pattern, isComplete);
    if (ids === undefined) this.saved.discardOthers(service, spared);
    for (const id of ids ?? []) this.saved.discard([service], id);
    for (const poll of polls) {
      this.saved.discard(poll.services.values(), poll.id);
      poll.isInvalidated = true;
      if (poll.refusal !== undefined && poll.readers.size === 0) this.table.forget(poll);
      else this.schedule(poll);
    }
  }

  /** Polls the requests again that have an outdated page. */
  refetch(isOutdated: (page: Page) => boolean): void {
    for (const poll of this.table.all()) {
      if (!poll.pages?.some((page) => isResponse(page) && isOutdated(page))) continue;
      poll.isInvalidated = true;
      this.schedule(poll);
    }
  }

  /** Applies new limits, and ends backoffs and refusals, because the requests may work with the new options. */
  reconfigured(): void {
    for (const poll of this.table.all()) {
      if (poll.refusal !== undefined && poll.readers.size === 0) this.table.forget(poll);
    }
    this.retryFailed();
    this.nextRequest.start(0);
  }

  retryFailed(): void {
    for (const poll of this.table.all()) if (poll.failures > 0) this.retryNow(poll);
  }

  figures(): Pick<payload.SourceFigures, 'intervalMs' | 'resultAgeMs'> {
    const now = Date.now();
    let oldest = now;
    for (const { readers } of this.table.all()) for (const { date = now } of readers) oldest = Math.min(oldest, date);
    return { intervalMs: Math.round(this.averageInterval), resultAgeMs: Math.round(now - oldest) };
  }

  close(): void {
    for (const poll of this.table.all()) this.table.forget(poll);
    this.continuing.clear();
    this.nextRequest.stop();
    this.pauseEnd.stop();
    this.clockWatch.stop();
  }

  private leave(poll: Poll, reader: Reader): void {
    poll.readers.delete(reader);
    if (!this.table.has(poll)) return;
    if (poll.readers.size > 0) {
      poll.readersChanged();
      this.regroup(poll);
    } else if (reader.service.once) this.table.forget(poll);
    else {
      this.dequeue(poll);
      this.restorer.forget(poll);
      poll.delay = undefined;
      poll.succeededAt = undefined;
      this.table.release(poll);
    }
  }

  // ---- Scheduling ----

  /** Remaining duration of the pause that the upstream has asked for, in ms. */
  private get pause(): number {
    return this.fetcher.queue.budget.pause;
  }

  /** Time until the next request of a poll is due, in ms. */
  private dueIn({ dueAt }: Poll): number {
    return dueAt - this.fetcher.context.clock.now();
  }

  /** Time since a poll became due, in ms. One that is repeated at once, as in a split batch, counts from its last success. */
  private overdueBy({ dueAt, succeededAt, interval }: Poll): number {
    const since = Number.isFinite(dueAt) ? dueAt : (succeededAt ?? Number.POSITIVE_INFINITY) + interval;
    return Math.max(0, this.fetcher.context.clock.now() - since);
  }

  private isQueued(poll: Poll): boolean {
    return this.triage.has(poll) || this.queues.running.has(poll);
  }

  private get hasQueued(): boolean {
    return this.queues.new.size + this.queues.running.size > 0 || this.triage.spare !== undefined;
  }

  private enqueue(queue: FairQueue<Poll>, poll: Poll, ticket?: number): void {
    poll.batched?.batch.waiting.delete(poll);
    poll.batched?.batch.due.add(poll, ticket);
    queue.set(poll, poll.waiters, ticket);
  }

  /** Gives a queued poll the turns of its current subscribers. */
  private regroup(poll: Poll): void {
    for (const queue of Object.values(this.queues)) if (queue.has(poll)) queue.set(poll, poll.waiters);
  }

  private dequeue(poll: Poll): void {
    poll.due.stop();
    poll.batched?.batch.remove(poll);
    this.queues.new.delete(poll);
    this.queues.running.delete(poll);
    this.triage.delete(poll);
  }

  private schedule(poll: Poll): void {
    if (poll.readers.size === 0 || poll.pass !== undefined || poll.refusal !== undefined || this.isQueued(poll)) return;
    if (this.restorer.isAwaited(poll)) return;
    if (poll.target.service.once && (poll.pages !== undefined || this.table.isCrowded(poll))) return;
    const batch = poll.batched?.batch;
    const wait = this.dueIn(poll);
    if (wait > 0) {
      batch?.waiting.add(poll);
      poll.due.start(wait);
      return;
    }
    const isNew = poll.succeededAt === undefined && poll.failures === 0;
    const outlets = [...poll.readers].map(({ state }) => state.outlet);
    this.enqueue(isNew ? this.queues.new : this.queues.running, poll);
    if (isNew) this.triage.add(poll, outlets);
    const isOutdated =
      poll.isInvalidated || poll.isOfEarlierDate || poll.hasOutdatedReader || (isNew && poll.origin?.isRestored);
    const intervals = poll.interval * (isNew ? LATE_INTERVALS : LATE_INTERVALS - 1);
    // A stream without a value must not look healthy for several long intervals.
    const late = isNew && poll.pages === undefined ? Math.min(intervals, this.fetcher.limits.timeout) : intervals;
    // A poll that a frozen process has missed is late already.
    const isShown = outlets.some(({ hasDelivered }) => hasDelivered);
    const overdue = isShown ? this.overdueBy(poll) : 0;
    if (poll.problem !== undefined) poll.due.start(isOutdated ? OUTDATED_LATE : this.fetcher.limits.timeout);
    else if (overdue >= late) this.markLate(poll);
    else poll.due.start(Math.min(late - overdue, isOutdated ? OUTDATED_LATE : late));
    if (!this.nextRequest.active) this.nextRequest.start(batch !== undefined && isNew ? BATCH_DELAY : 0);
  }

  private retryNow(poll: Poll): void {
    poll.failures = Math.min(1, poll.failures);
    this.sendAtOnce(poll);
  }

  private sendAtOnce(poll: Poll): void {
    poll.polledAt = Number.NEGATIVE_INFINITY;
    this.schedule(poll);
  }

  private markLate(poll: Poll): void {
    const { statistics, queue } = this.fetcher;
    const { exhaustion, isSpent } = queue.budget;
    // An earlier error or pause no longer explains why a poll that waits for the budget has no result.
    if (poll.problem !== undefined && !(isSpent && this.isQueued(poll))) return;
    const advice =
      poll.target.service.saveResults || poll.target.service.once ? '' : '; "saveResults" keeps values across restarts';
    if (this.pause > 0) poll.delay = this.pauseReason;
    else if (exhaustion !== undefined)
      poll.delay = statistics.reason(`polling is late: ${statistics.spent(exhaustion + advice)}`);
    else if (poll.failure !== undefined) poll.delay = statistics.reason('the next attempt waits for the budget');
    else if (poll.pages === undefined && poll.pass && this.starved.has(poll.pass))
      poll.delay = statistics.reason(`polling is late: ${this.burstAdvice}`);
    else if (poll.hasOutdatedReader) poll.delay = statistics.reason('waiting for the first response since the reload');
    else poll.delay = statistics.reason('polling is late: demand exceeds the budget or the concurrency');
    this.results.deliver(poll);
  }

  private sendDueRequests(): void {
    this.fetcher.queue.enqueue(this);
  }

  isReady(): boolean {
    const { continuing, fetcher } = this;
    for (const job of continuing) if (job.polls.every(({ readers }) => readers.size === 0)) this.abandon(job);
    return this.running < fetcher.limits.concurrency && (this.hasQueued || continuing.size > 0);
  }

  spend(): void {
    const job = this.nextJob();
    this.saved.hold(job.polls, this.send(job));
    this.sendDueRequests();
  }

  private nextJob(): Job {
    const { queues, continuing, fetcher } = this;
    // Few passes run at a time, so that the pages of one list are close together.
    const mayBegin = this.hasQueued && continuing.size <= fetcher.limits.concurrency;
    const begins = continuing.size === 0 || (mayBegin && this.isTurnOfQueues);
    this.isTurnOfQueues = !begins;
    if (!begins) {
      const [job] = continuing;
      continuing.delete(job!);
      return job!;
    }
    this.triage.review();
    const takesNew = queues.running.size === 0 || (this.isTurnOfNew && queues.new.size > 0);
    this.isTurnOfNew = !takesNew;
    const queue = takesNew ? queues.new : queues.running;
    const first = queue.size > 0 ? queue.take() : this.triage.spare!;
    const { batched } = first;
    const polls = batched?.batch.gather(first) ?? this.table.sharing(first);
    const { target, pages, origin } = batched === undefined ? polls[0]! : first;
    const keys = batched && polls.map((poll) => poll.batched!.key);
    const isInvalidated = polls.some((poll) => poll.isInvalidated || poll.isOfEarlierDate);
    const known = (batched === undefined && pages?.filter(isResponse)) || [];
    // An ETag can miss a change, so an announced one is fetched without it. New error rules must judge whole pages.
    const previous =
      isInvalidated || origin?.scope !== fetcher.scope ? known.map((page) => ({ ...page, etag: undefined })) : known;
    const validUntil = validityOf(target.service, Date.now());
    const pass = fetcher.begin(target as Target<Service>, previous, keys);
    for (const poll of polls) {
      this.triage.start(poll);
      this.dequeue(poll);
      poll.pass = pass;
      poll.isInvalidated = false;
      if (poll.hasOutdatedReader) poll.due.start(OUTDATED_LATE);
    }
    return { pass, polls, isInvalidated, scope: fetcher.scope, validUntil, repeats: 0 };
  }

  private continueLater(job: Job): void {
    if (job.pass.pages.length > 0 && this.fetcher.queue.budget.timeToSave(1) > PAGE_WAIT) this.starved.add(job.pass);
    this.continuing.add(job);
    this.watch(job);
  }

  /** Makes the streams of a list stale if its remaining pages take too long. */
  private watch(job: Job): void {
    const { limits } = this.fetcher;
    for (const poll of job.polls) {
      if (poll.due.active || poll.readers.size === 0) continue;
      const allowed = Math.max(limits.timeout, poll.interval * (LATE_INTERVALS - 1));
      // A first page that is repeated, as after the renewal of a token, has been due since before its first attempt.
      const isRepeat = job.pass.pages.length === 0 && poll.succeededAt !== undefined;
      poll.due.start(Math.max(0, allowed - (isRepeat ? this.overdueBy(poll) : 0)));
    }
  }

  private abandon(job: Job): void {
    this.continuing.delete(job);
    for (const poll of job.polls) poll.pass = undefined;
  }

  private get burstAdvice(): string {
    return `the pages of the list wait for the budget, so "burst" (${this.fetcher.queue.budget.limit.burst}) may be too small`;
  }

  private get pauseReason(): string {
    return this.fetcher.statistics.reason(`rate limited for ${Math.ceil(this.pause / 1000)} s`);
  }

  /** Makes every stream stale after the server has rejected a request because of its rate limit. */
  private markPaused(): void {
    const reason = this.pauseReason;
    for (const poll of this.table.all()) {
      if (poll.readers.size === 0) continue;
      poll.delay = reason;
      this.results.deliver(poll);
    }
    this.pauseEnd.start(this.pause);
  }

  /** Makes the streams live again whose values are not overdue. The others become live with their next response. */
  private resume(): void {
    if (this.pause > 0) {
      this.pauseEnd.start(this.pause);
      return;
    }
    for (const poll of this.table.all()) {
      const isDue = poll.pass !== undefined || this.isQueued(poll) || this.dueIn(poll) <= 0;
      if (poll.delay !== undefined && this.isQueued(poll)) poll.due.start(this.fetcher.limits.timeout);
      if (poll.delay === undefined || isDue) continue;
      poll.delay = undefined;
      this.results.deliver(poll);
    }
  }

  // ---- Requests ----

  private async send(job: Job): Promise<void> {
    const { pass } = job;
    this.running++;
    const verdict = await pass.step();
    this.running--;
    if (pass.pages.length > 0 && (verdict !== undefined || !pass.isComplete)) this.stopSharing(job);
    const polls = job.polls.filter((poll) => this.table.has(poll));
    if (polls.length > 0 && !verdict?.isUnreachable) this.hostReached(polls);
    if (verdict === undefined && !pass.isComplete) {
      job.repeats = 0;
      this.continueLater(job);
    } else if (polls.length > 0 && (verdict === undefined || !this.repeatPage(job, verdict))) {
      for (const poll of polls) {
        poll.pass = undefined;
        poll.due.stop();
      }
      if (verdict === undefined) this.succeeded(polls, job);
      else if (this.starved.has(pass) && pass.canRepeat && verdict.action === 'retry')
        this.saveUp(polls, pass, verdict);
      else this.rejected(polls, verdict, pass.effect);
      for (const poll of polls) if (this.table.has(poll)) this.schedule(poll);
    }
    if (verdict === undefined) this.fetcher.queue.budget.succeeded();
    this.sendDueRequests();
  }

  /** Leaves a list that has grown by a page to itself, so that its further pages delay or fail no other poll. */
  private stopSharing(job: Job): void {
    const [list, firstPage] = job.polls;
    if (firstPage === undefined || firstPage.batched !== undefined) return;
    job.polls = [list!];
    firstPage.pass = undefined;
    if (this.table.has(firstPage)) this.sendAtOnce(firstPage);
  }

  /**
   * Requests a failed page again, because a list that always starts over might never complete. Returns false if the
   * page keeps failing, as it does once its cursor has expired.
   */
  private repeatPage(job: Job, verdict: Verdict): boolean {
    const { statistics, context } = this.fetcher;
    // The effect of the earlier pages is not repeated.
    const effect = job.pass.effect === 'none' ? 'none' : 'possible';
    if (!job.pass.canRepeat || reactionTo(verdict, true, job.polls[0]!.target.service, effect) !== 'retry')
      return false;
    if (verdict.status !== 429 && ++job.repeats > PAGE_REPEATS) return false;
    statistics.failed(verdict.problem);
    this.watch(job);
    new Timeout(context.timers, () => {
      this.continuing.add(job);
      this.sendDueRequests();
    }).start(verdict.action === 'pause' ? 0 : PAGE_REPEAT_DELAY);
    return true;
  }

  /** Ends the backoff of the polls that failed only because the host was down. */
  private hostReached(reached: readonly Poll[]): void {
    for (const poll of reached) this.unreachable.delete(poll);
    for (const poll of this.unreachable) this.retryNow(poll);
    this.unreachable.clear();
  }

  private succeeded(polls: readonly Poll[], { pass, isInvalidated, scope, validUntil }: Job): void {
    const { statistics, context } = this.fetcher;
    const now = context.clock.now();
    const parts = this.results.divide(polls, pass);
    if (typeof parts === 'string') {
      this.rejected(polls, { action: 'retry', problem: parts });
      return;
    }
    statistics.succeeded();
    for (const poll of polls) {
      if (!this.table.has(poll)) continue;
      if (!this.table.retain(poll, parts.get(poll)!)) {
        const problem = `the retained responses exceed ${MAX_RETAINED_BYTES} bytes`;
        this.backOff(poll, { action: 'retry', problem }, statistics.failed(problem));
        continue;
      }
      if (poll.succeededAt !== undefined) {
        const weight = this.averageInterval === 0 ? 1 : SMOOTHING;
        this.averageInterval += weight * (now - poll.succeededAt - this.averageInterval);
      }
      poll.succeededAt = poll.readers.size > 0 ? now : undefined;
      poll.minInterval = pass.minInterval;
      poll.failures = 0;
      poll.origin = { date: Date.now(), validUntil, scope, isRestored: false };
      this.finish(poll, undefined, undefined);
      this.results.deliver(poll, poll.readers, pass);
      if (this.table.has(poll)) this.table.retainLastGood(poll);
      // A list with pages needs a second pass for a removal that was announced, or that happened during a restart.
      for (const { state } of poll.readers)
        poll.isInvalidated ||= isInvalidated ? state.hasDoubts : state.keepsEarlierRows;
      this.results.save(poll);
    }
    for (const poll of polls[0]!.batched?.batch.succeeded(polls) ?? []) this.sendAtOnce(poll);
  }

  /** Lets the bucket fill before a list starts over, because its cursor may have expired while a page was waiting. */
  private saveUp(polls: readonly Poll[], { pages, effect }: Pass, verdict: Verdict): void {
    this.rejected(polls, { ...verdict, problem: `${verdict.problem}; ${this.burstAdvice}` }, effect);
    for (const poll of polls) {
      const needed = Math.max(poll.pages?.length ?? 0, 2 * (pages.length + 1));
      poll.backoff &&= Math.max(poll.backoff, this.fetcher.queue.budget.timeToSave(needed));
    }
  }

  private rejected(polls: readonly Poll[], verdict: Verdict, effect?: Effect): void {
    const reason = this.fetcher.statistics.failed(verdict.problem);
    // No key causes a rate limit or a failure to connect.
    const batch = verdict.action === 'pause' || verdict.isUnreachable ? undefined : polls[0]!.batched?.batch;
    if (batch?.split(polls, verdict)) {
      for (const poll of polls) poll.polledAt = Number.NEGATIVE_INFINITY;
      return;
    }
    for (const poll of polls) {
      // Any key of a shared request may be the one at fault.
      const hasWorked = poll.hasWorked || polls.length > 1 || this.saved.hasAny(poll);
      const reaction = reactionTo({ ...verdict, topic: undefined }, hasWorked, poll.target.service, effect);
      if (reaction === 'retry') this.backOff(poll, verdict, reason);
      else {
        const until = this.fetcher.context.clock.now() + this.fetcher.limits.grace;
        poll.refusal = reason;
        poll.doubt = verdict.action === 'doubt' ? { verdict, until } : undefined;
        for (const { state } of [...poll.readers]) state.outlet[reaction](reason);
      }
    }
    const probe = batch?.backedOff(polls.filter(({ readers }) => readers.size > 0));
    if (probe !== undefined) probe.polledAt = Number.NEGATIVE_INFINITY;
  }

  /** Refuses the streams that have joined a refused poll, unless one of them has had data, as before a restart. */
  private settleDoubt(poll: Poll): void {
    const [reason, { verdict }] = [poll.refusal!, poll.doubt!];
    if (!poll.hasWorked) {
      for (const { state } of [...poll.readers]) state.outlet.refuse(reason);
      return;
    }
    poll.refusal = undefined;
    poll.doubt = undefined;
    this.backOff(poll, verdict, reason);
    this.schedule(poll);
  }

  private backOff(poll: Poll, { action, pause, isUnreachable }: Verdict, reason: string): void {
    if (isUnreachable) this.unreachable.add(poll);
    // After a pause, a request that keeps being rejected waits longer and longer, so that the others get their turns.
    const first = action === 'pause' ? Math.max(1000, Number(pause) || 0) : poll.interval;
    const longest = isUnreachable ? 0 : poll.interval / RETRIES_PER_INTERVAL;
    const { delay } = poll;
    this.finish(poll, reason, backoff(first, ++poll.failures, longest));
    if (action === 'pause') poll.delay = delay;
    this.results.deliver(poll);
  }

  private finish(poll: Poll, failure: string | undefined, delay: number | undefined): void {
    poll.polledAt = this.fetcher.context.clock.now();
    poll.failure = failure;
    poll.backoff = delay;
    poll.delay = undefined;
  }
}
