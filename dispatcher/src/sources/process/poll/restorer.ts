import { arePagesFor, type Fetcher, type PolledService } from './fetcher.js';
import type { Origin, Poll } from './poll.js';
import type { PollTable } from './poll-table.js';
import type { Results } from './results.js';
import { isExpired, type RestoredResult, type SavedResults } from './saved-results.js';

interface Scheduler {
  schedule(poll: Poll): void;
  dequeue(poll: Poll): void;
  /** The poll has a result that is too old to be shown as current. */
  outdated(poll: Poll): void;
}

/** Continues polls from their saved results. */
export class Restorer<Service extends PolledService> {
  /** The polls whose saved results cannot be read yet. Those without a value are not sent meanwhile. */
  private readonly restoring = new Set<Poll>();

  constructor(
    private readonly fetcher: Fetcher<Service>,
    private readonly saved: SavedResults,
    private readonly table: PollTable<Service>,
    private readonly results: Results,
    private readonly poller: Scheduler,
  ) {}

  forget(poll: Poll): void {
    this.restoring.delete(poll);
  }

  /** Continues the polls that have waited for their saved results. */
  restoreWaiting(): void {
    for (const poll of [...this.restoring]) {
      this.restore(poll);
      this.poller.schedule(poll);
    }
  }

  /** Gives a poll the newest result that its services have saved, and saves its own for those that have none. */
  restore(poll: Poll): void {
    const { saved, fetcher } = this;
    const services = [...new Set([...poll.readers].map(({ service }) => service))];
    this.restoring.delete(poll);
    if (poll.isInvalidated || (poll.pass ?? poll.failure) !== undefined) return;
    const isPending = services.some((service) => saved.isPending(service));
    // The hook `message` selects the values of a saved result too.
    const needsHooks = fetcher.loadHooks !== undefined && fetcher.hooks === undefined;
    if (isPending || needsHooks) {
      this.restoring.add(poll);
      if (poll.pages === undefined && !poll.due.active) poll.due.start(fetcher.limits.timeout);
      if (!isPending) void this.restoreWithHooks(poll);
      return;
    }
    let isSuperseded = false;
    for (const service of services) {
      const result = saved.read(poll, service);
      isSuperseded ||= result?.isSuperseded === true;
      if (result !== undefined && result.origin.date > (poll.origin?.date ?? 0)) this.adopt(poll, result);
      else if (result !== undefined && result.origin.date === poll.origin?.date && !arePagesFor(service, poll.pages))
        this.adopt(
          poll,
          result.pages[0]?.selectedFor ? { ...result, pages: [...poll.pages!, ...result.pages] } : result,
        );
      else if (result === undefined && (!poll.origin?.isRestored || saved.has(poll, service)))
        this.results.save(poll, [service]);
    }
    const { origin } = poll;
    if (!origin?.isRestored) return;
    if (isSuperseded || services.some((service) => isExpired(origin, service)))
      poll.polledAt = Number.NEGATIVE_INFINITY;
    // A service that shares the request may have had its own copy invalidated, or may not want saved results.
    poll.isInvalidated = services.some((service) => !saved.has(poll, service) || !arePagesFor(service, poll.pages));
    const isFresh = !poll.isInvalidated && poll.dueAt > fetcher.context.clock.now();
    poll.succeededAt = isFresh ? poll.polledAt : undefined;
    if (isFresh) poll.delay = undefined;
    if (isFresh || poll.delay !== undefined) this.results.deliver(poll);
    else this.poller.outdated(poll);
  }

  /** Derives the schedules of saved results from their dates again, after the system clock has stepped forward. */
  clockStepped(): void {
    const { context, statistics } = this.fetcher;
    for (const poll of this.table.all()) {
      const { origin, readers } = poll;
      // A poll that has failed is stale already, and keeps its backoff.
      if (origin === undefined || !poll.isSaved || poll.failure !== undefined) continue;
      const hasExpired = [...readers].some(({ service }) => isExpired(origin, service));
      poll.polledAt = hasExpired ? Number.NEGATIVE_INFINITY : Math.min(poll.polledAt, this.timeOf(origin));
      if (readers.size > 0 && poll.dueAt <= context.clock.now()) {
        poll.delay ??= statistics.reason('the result is overdue since a change of the clock');
        this.results.deliver(poll);
      }
      this.poller.schedule(poll);
    }
  }

  isAwaited(poll: Poll): boolean {
    return poll.pages === undefined && this.restoring.has(poll);
  }

  private async restoreWithHooks(poll: Poll): Promise<void> {
    // If the module does not start, the poll's request reports that.
    await this.fetcher.loadHooks!().catch(() => {});
    if (!this.restoring.delete(poll)) return;
    if (this.fetcher.hooks !== undefined) this.restore(poll);
    this.poller.schedule(poll);
  }

  private adopt(poll: Poll, { pages, origin, minInterval }: RestoredResult): void {
    if (!this.table.retain(poll, pages)) return;
    this.table.retainLastGood(poll);
    this.poller.dequeue(poll);
    poll.origin = origin;
    poll.minInterval = minInterval;
    poll.polledAt = this.timeOf(origin);
  }

  /** Converts the date of a response to the clock of the schedules. */
  private timeOf({ date }: Origin): number {
    return this.fetcher.context.clock.now() - Math.max(0, Date.now() - date);
  }
}
