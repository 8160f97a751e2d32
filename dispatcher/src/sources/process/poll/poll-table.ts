import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import { selectedIds, selectsResult } from '../../../core/selected-requests.js';
import { POLL_LIMITS } from '../../changed-values.js';
import { shownReason } from '../failures.js';
import { MAX_RETAINED_BYTES, Timeout } from '../source.js';
import { fillText } from '../templates.js';
import { Batch } from './batch.js';
import type { Fetcher, Page, PolledService } from './fetcher.js';
import { Poll, type Target } from './poll.js';

const MAX_KEY = 256;

interface PollIds {
  readonly id: string;
  readonly firstPageId: string;
  /** Identifies the batch, if there is a key. */
  readonly request: string;
  readonly key: string | undefined;
}

interface PollEvents {
  /** The poll's `due` has fired. */
  onDue(poll: Poll): void;
  onForget(poll: Poll): void;
  /** An equal poll has been forgotten, so this one may have ceased to be crowded. */
  onRoom(poll: Poll): void;
}

/** The polls of one source, including those that are only remembered, within the limits on their number and size. */
export class PollTable<Service extends PolledService> {
  private readonly polls = new Map<string, Poll>();
  /** The polls that follow pages, by their `firstPageId`. */
  private readonly lists = new Map<string, Poll[]>();
  private readonly batches = new Map<string, Batch>();
  /** The polls without readers, oldest first. */
  private readonly unused = new Set<Poll>();
  /** The polls with `once` that equal requests share, by service and params, oldest first. */
  private readonly equal = new Map<string, Poll[]>();
  private retainedBytes = 0;
  private onceCount = 0;

  constructor(
    private readonly fetcher: Fetcher<Service>,
    private readonly events: PollEvents,
  ) {}

  all(): Poll[] {
    return [...this.polls.values()];
  }

  has(poll: Poll): boolean {
    return this.polls.get(poll.id) === poll;
  }

  /** Returns the ID that the poll of a request has or would have, or undefined if the params cannot be used. */
  private idOf(target: Target<Service>): string | undefined {
    try {
      return this.identify(target).id;
    } catch (error) {
      if (error instanceof TrunklineError) return undefined;
      throw error;
    }
  }

  find(target: Target<Service>): Poll | undefined {
    return this.polls.get(this.idOf(target) ?? '');
  }

  /** Returns the polls that an invalidation selects, and either all IDs that it concerns or those known to be spared. */
  select(service: Service, pattern: unknown, isComplete: boolean) {
    const { code } = service;
    const idsFor = (each: Service) => (params: unknown) => this.idOf({ service: each, params });
    // A command receives all params, and not only those of its templates.
    const ids = service.command === undefined || isComplete ? selectedIds(pattern, idsFor(service)) : undefined;
    const candidates = ids === undefined ? this.all() : [...ids].flatMap((id) => this.polls.get(id) ?? []);
    const own = candidates.filter(({ services }) => services.has(code));
    const isSelected = ({ params, services }: Poll) =>
      ids !== undefined || selectsResult(pattern, params.get(code), idsFor(services.get(code) as Service));
    const { polls = [], spared = [] } = Object.groupBy(own, (poll) => (isSelected(poll) ? 'polls' : 'spared'));
    return { polls, ids, spared: spared.map(({ id }) => id) };
  }

  /**
   * Returns the poll for a request, which is kept until `release`.
   * @throws TrunklineError PARAMS_INVALID, LIMIT_EXCEEDED or REFUSED.
   */
  use(target: Target<Service>): Poll {
    const ids = this.identify(target);
    const poll = this.polls.get(ids.id) ?? this.create(ids, target);
    const { service } = target;
    // A refusal or a backoff may be what a reload has repaired.
    const isReloaded = (poll.services.get(service.code) ?? service) !== service;
    const isLapsed = poll.doubt !== undefined && poll.doubt.until <= this.fetcher.context.clock.now();
    if ((isReloaded || isLapsed) && (poll.refusal ?? poll.failure) !== undefined) {
      poll.refusal = undefined;
      poll.doubt = undefined;
      poll.polledAt = Number.NEGATIVE_INFINITY;
    }
    poll.services.set(service.code, service);
    poll.params.set(service.code, target.params);
    if (poll.refusal !== undefined && poll.doubt === undefined)
      throw new TrunklineError('REFUSED', shownReason(service, poll.refusal, true));
    poll.expiry.stop();
    this.unused.delete(poll);
    return poll;
  }

  /**
   * Like `use`, for a request with `once`. It joins an equal one that has not been sent, whose answer is then newer than
   * both. The runs of a popular call would otherwise queue up for the budget, one a second.
   */
  useUnsent(target: Target<Service>): Poll {
    const name = nameOf(target);
    const known = this.equal.get(name)?.at(-1);
    if (known?.target.service === target.service && known.isUnsent) return known;
    const poll = this.use(target);
    this.equal.getOrInsert(name, []).push(poll);
    return poll;
  }

  /** Whether a poll must wait for earlier equal ones, so that a slow request leaves half of the concurrency to others. */
  isCrowded(poll: Poll): boolean {
    const earlier = this.equal.get(nameOf(poll.target))?.indexOf(poll) ?? 0;
    return earlier >= Math.max(1, Math.floor(this.fetcher.limits.concurrency / 2));
  }

  /**
   * Returns the polls that one request serves when `poll` is due. A list with a single page also serves the poll that
   * reads only this page, and comes first.
   */
  sharing(poll: Poll): Poll[] {
    const firstPage = this.polls.get(poll.firstPageId);
    const list = poll === firstPage ? this.lists.get(poll.id)?.find(({ canShare }) => canShare) : poll;
    return list?.canShare && firstPage?.canShare ? [list, firstPage] : [poll];
  }

  /** Remembers a poll without readers, so that subscribers who come and go cause no additional requests. */
  release(poll: Poll): void {
    const { limits, context } = this.fetcher;
    const useful = poll.refusal === undefined ? Math.max(poll.interval, poll.dueAt - context.clock.now()) : 0;
    this.unused.add(poll);
    poll.expiry.start(Math.max(limits.grace, useful));
  }

  /** Forgets the values that no stream reads, except those that carry a backoff. Returns their size in bytes. */
  forgetUnused(): number {
    const before = this.retainedBytes;
    for (const poll of this.unused)
      if (poll.bytes > 0 && (poll.refusal ?? poll.failure) === undefined) this.forget(poll);
    return before - this.retainedBytes;
  }

  forget(poll: Poll): void {
    const { batched } = poll;
    this.events.onForget(poll);
    poll.expiry.stop();
    this.retainedBytes -= poll.bytes;
    this.polls.delete(poll.id);
    this.unused.delete(poll);
    const equal = poll.target.service.once ? removeFrom(this.equal, nameOf(poll.target), poll) : [];
    for (const other of equal) if (other.isUnsent) this.events.onRoom(other);
    if (batched === undefined) this.stopSharing(poll);
    else if (--batched.batch.size === 0) this.batches.delete(batched.batch.id);
  }

  /** Aborts the request of a forgotten poll, unless another poll is waiting for it. */
  private stopSharing(poll: Poll): void {
    const { firstPageId, pass } = poll;
    const lists = removeFrom(this.lists, firstPageId, poll);
    if (![...lists, this.polls.get(firstPageId)].some((other) => other?.pass === pass)) pass?.abort();
  }

  /** Stores the pages of a poll. Returns false if there is no room even without the unused polls. */
  retain(poll: Poll, pages: readonly Page[]): boolean {
    if (!this.resize(poll, sizeOf(pages))) return false;
    const isKnown = ({ text, partial }: Page, at: number) =>
      text === poll.pages![at]!.text && partial === poll.pages![at]!.partial;
    const isSame = pages.length === poll.pages?.length && pages.every(isKnown);
    if (!isSame) {
      this.fetcher.statistics.messages++;
      poll.version++;
    }
    poll.pages = pages;
    return true;
  }

  /** Keeps the older responses of the services whose streams cannot use the new pages, if there is room for them. */
  retainLastGood(poll: Poll): void {
    const { lastGood, readers, pages } = poll;
    if (readers.size > 0) {
      const codes = new Set([...readers].map(({ service }) => service.code));
      for (const code of lastGood.keys()) if (!codes.has(code)) lastGood.delete(code);
    }
    const all = new Set([pages!, ...[...lastGood.values()].map((result) => result.pages)]);
    if (all.size > 1 && !this.resize(poll, sizeOf([...all].flat()))) lastGood.clear();
  }

  private resize(poll: Poll, bytes: number): boolean {
    const growth = bytes - poll.bytes;
    for (const other of this.unused) {
      if (this.retainedBytes + growth <= MAX_RETAINED_BYTES) break;
      if (other !== poll) this.forget(other);
    }
    if (this.retainedBytes + growth > MAX_RETAINED_BYTES) return false;
    this.retainedBytes += growth;
    poll.bytes = bytes;
    return true;
  }

  private identify(target: Target<Service>): PollIds {
    const { service, params } = target;
    const { batch, once } = service;
    const key = batch && keyOf(batch, params);
    // A batch remembers items as they were selected, so they belong to one definition of the service.
    const selection = batch && writeJson({ ...service, ...POLL_LIMITS, contractBody: undefined });
    const owner = selection ?? (once ? this.onceCount++ : '');
    // A result that was fetched for a verified user must not reach a client that merely names that user.
    const first = `${this.fetcher.identify(target, key)} ${owner}${service.perUser ? ' per user' : ''}`;
    const request = `${first}${this.fetcher.pagingOf?.(service) ?? ''}`;
    const id = `${request}${key ?? ''}`;
    return { id, firstPageId: batch ? id : first, request, key };
  }

  private create({ id, firstPageId, request, key }: PollIds, target: Target): Poll {
    const { timers } = this.fetcher.context;
    this.makeRoom();
    const batched = key === undefined ? undefined : { key, batch: this.joinBatch(request) };
    const due = new Timeout(timers, () => this.events.onDue(poll));
    const poll: Poll = new Poll(id, firstPageId, target, batched, due, new Timeout(timers, () => this.forget(poll)));
    this.polls.set(id, poll);
    if (id !== firstPageId) this.lists.getOrInsert(firstPageId, []).push(poll);
    return poll;
  }

  private joinBatch(request: string): Batch {
    const { context, statistics } = this.fetcher;
    const onLimit = (size: number) =>
      context.log.warn(
        { source: statistics.name, size },
        'the source rejects batches of this size: lower "batch.size"',
      );
    const batch = this.batches.getOrInsertComputed(request, () => new Batch(request, context.clock, onLimit));
    batch.size++;
    return batch;
  }

  private makeRoom(): void {
    const { limits, statistics } = this.fetcher;
    const { maxUrls } = limits;
    for (const poll of this.unused) {
      if (this.polls.size < maxUrls) break;
      this.forget(poll);
    }
    if (this.polls.size >= maxUrls)
      throw new TrunklineError('LIMIT_EXCEEDED', statistics.reason(`already polling ${maxUrls} URLs`));
  }
}

/** Returns the remaining polls of the group. */
function removeFrom(groups: Map<string, Poll[]>, name: string, poll: Poll): Poll[] {
  const others = groups.get(name)?.filter((other) => other !== poll) ?? [];
  if (others.length > 0) groups.set(name, others);
  else groups.delete(name);
  return others;
}

const nameOf = ({ service, params }: Target): string => `${service.code} ${writeJson(params)}`;

const sizeOf = (pages: readonly Page[]): number => pages.reduce((sum, { text }) => sum + text.length, 0);

/** @throws TrunklineError PARAMS_INVALID */
function keyOf({ key: template, separator = ',' }: NonNullable<PolledService['batch']>, params: unknown): string {
  const key = fillText(template, params);
  if (key !== '' && key.length <= MAX_KEY && !key.includes(separator)) return key;
  throw new TrunklineError('PARAMS_INVALID', `the key must have 1 to ${MAX_KEY} characters, and no "${separator}"`);
}
