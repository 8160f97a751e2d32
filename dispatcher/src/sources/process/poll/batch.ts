import type { Clock } from '@trunkline/proto/internal';
import type { Verdict } from '../error-rules.js';
import { Line } from '../line.js';
import { ListCheck } from './list-check.js';
import type { Poll } from './poll.js';

/** Servers often refuse 8 KiB. @limit All keys in a URL | {count} characters | The batch is smaller. */
const MAX_URL_KEYS = 6000;
/** Number of failures after a success that a search answers by halving the request. It then needs another success. */
const SPLITS_PER_SUCCESS = 8;
/** Statuses with which servers reject a request for its size, and the time for which requests then stay smaller, in ms. */
const TOO_LARGE = [400, 413, 414, 422, 431];
const SMALLER_FOR = 3_600_000;

/** A key's part in the search for the cause of a failure. It ends with the key's next success. */
interface Search {
  /** Maximum size of the key's next request. */
  size: number | undefined;
  /** Whether that request tests with one key whether the upstream works at all. */
  isProbe: boolean;
  probes: number;
}

/**
 * The polls whose keys can share a request, and the search for a key that makes its request fail.
 *
 * One bad key looks like an outage, which must not cost a request per key. A request that keeps failing is therefore
 * halved only after another one has succeeded, and one of its keys is sent alone to provide that evidence.
 */
export class Batch {
  /** The polls that are due. */
  readonly due = new Line<Poll>();
  /** The other polls with readers, by the time of their last response. */
  readonly waiting = new Set<Poll>();
  readonly listCheck = new ListCheck();
  /** Number of polls that refer to the batch. */
  size = 0;
  private readonly searches = new WeakMap<Poll, Search>();
  /** The polls whose requests keep failing, and that wait for evidence that the upstream works. */
  private readonly suspects = new Set<Poll>();
  private splitsLeft = 0;
  /** The last request that may have been rejected for its size, with those of its keys that have not succeeded since. */
  private oversized: { readonly size: number; readonly pending: Set<Poll> } | undefined = undefined;
  private limit = { size: 0, until: Number.NEGATIVE_INFINITY };

  /** @param onLimit Called when requests of this size have proved to be too large. */
  constructor(
    readonly id: string,
    private readonly clock: Clock,
    private readonly onLimit: (size: number) => void,
  ) {}

  /**
   * Returns the polls for one request. Free places go to the keys that are due next, so that keys which were subscribed
   * at different times end up in the fewest requests. Failing keys never share a request with working ones.
   */
  gather(first: Poll): Poll[] {
    const { batch, post } = first.target.service;
    const size = this.sizeOf(first);
    const limit = Math.min(size ?? batch!.size, this.clock.now() < this.limit.until ? this.limit.size : Infinity);
    const polls = [first];
    let room = post === undefined ? MAX_URL_KEYS : Number.POSITIVE_INFINITY;
    for (const candidates of [this.due, this.waiting]) {
      for (const poll of candidates) {
        if (polls.length === limit) return polls;
        if (poll === first || this.sizeOf(poll) !== size || poll.failures > 0 !== first.failures > 0) continue;
        room -= encodeURIComponent(poll.batched!.key).length + 1;
        if (room < 0) return polls;
        polls.push(poll);
      }
    }
    return polls;
  }

  remove(poll: Poll): void {
    this.due.delete(poll);
    this.waiting.delete(poll);
    this.suspects.delete(poll);
  }

  /** Notes a request that has worked. Returns the polls whose failure it suggests to have another cause than an outage. */
  succeeded(polls: readonly Poll[]): Poll[] {
    const { oversized } = this;
    this.splitsLeft = SPLITS_PER_SUCCESS;
    for (const poll of polls) {
      this.searches.delete(poll);
      oversized?.pending.delete(poll);
    }
    if (oversized?.pending.size === 0) {
      this.oversized = undefined;
      this.limit = { size: Math.ceil(oversized.size / 2), until: this.clock.now() + SMALLER_FOR };
      this.onLimit(oversized.size);
    }
    const suspects = [...this.suspects];
    this.suspects.clear();
    // The outage may just have ended, so the first request of a search has the full size.
    for (const poll of suspects) this.searchOf(poll).size ??= poll.target.service.batch!.size;
    return suspects;
  }

  /** Prepares to send the keys of a failed request again at once in smaller ones. Returns false if they must back off. */
  split(polls: readonly Poll[], { action, status = 0 }: Verdict): boolean {
    const [first] = polls as [Poll];
    const isSearching = this.sizeOf(first) !== undefined;
    if (!isSearching) this.splitsLeft = 0;
    if (polls.length === 1) {
      const search = this.searches.get(first);
      if (search?.isProbe) Object.assign(search, { size: undefined, isProbe: false });
      else if (isSearching) this.resize(polls, 1);
      if (this.oversized?.pending.has(first)) this.oversized = undefined;
      return false;
    }
    const unproven = polls.filter(({ hasWorked }) => !hasWorked);
    // These failures end the streams, so the search cannot recur.
    const isFinal = action === 'refuse' || (action === 'doubt' && unproven.length === polls.length);
    if (unproven.length > 0 && unproven.length < polls.length && !isSearching && first.failures === 0) {
      this.resize(unproven, unproven.length);
    } else if (isFinal) this.resize(polls, Math.ceil(polls.length / 2));
    else if (isSearching && this.splitsLeft > 0) {
      this.splitsLeft--;
      this.resize(polls, Math.ceil(polls.length / 2));
      if (TOO_LARGE.includes(status)) this.oversized = { size: polls.length, pending: new Set(polls) };
    } else return false;
    return true;
  }

  /** Notes the polls of a request that are backing off. Returns the one to send alone at once, if the failure lasts. */
  backedOff(polls: readonly Poll[]): Poll | undefined {
    const [first] = polls as [Poll];
    if (polls.length < 2 || (first.failures < 2 && first.hasWorked)) return undefined;
    const rank = (poll: Poll) => this.searchOf(poll).probes - (poll.hasWorked ? 0.5 : 0);
    const probe = polls.reduce((a, b) => (rank(b) < rank(a) ? b : a));
    const search = this.searchOf(probe);
    Object.assign(search, { size: 1, isProbe: true, probes: search.probes + 1 });
    for (const poll of polls) if (poll !== probe) this.suspects.add(poll);
    return probe;
  }

  private resize(polls: readonly Poll[], size: number): void {
    for (const poll of polls) this.searchOf(poll).size = size;
  }

  private sizeOf(poll: Poll): number | undefined {
    return this.searches.get(poll)?.size;
  }

  private searchOf(poll: Poll): Search {
    return this.searches.getOrInsert(poll, { size: undefined, isProbe: false, probes: 0 });
  }
}
