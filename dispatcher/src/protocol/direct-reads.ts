import { OFFSET, readU53 } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import { RecentMap } from '../access/recent-map.js';
import type { Core } from '../core/core.js';
import { compileJoined, type Filter } from '../filters/index.js';
import { isReadAsCall } from '../streams/answers/call-rules.js';
import { BROADCAST } from '../streams/delivery/lane.js';
import { passes } from '../streams/delivery/visible-keys.js';
import type { Registry } from '../streams/registry.js';
import { filterRefusal, ownFilterRefusal } from '../streams/relayed-filters.js';
import { isTombstone } from '../streams/retained/tombstones.js';
import type { Service } from '../streams/services.js';
import { admitRead } from './user-limits.js';

/** Bounds the compiled filters that are kept between calls: about 4,000 short ones. */
const FILTER_CHARACTERS = 256 * 1024;
const FILTER_OVERHEAD = 64;

export const selectsOneKey = (filter: Filter | undefined): boolean => filter?.keys?.length === 1;

/** A request for one response. */
export interface Read {
  readonly service: Service;
  readonly code: number;
  /** The params that identify the stream, with one character per byte. */
  readonly params: string;
  readonly filter: string;
}

export interface Reader {
  readonly principal: Principal;
  readonly address: string;
}

export interface Found {
  /** The response as it is retained. The bytes never change, and must not be modified. */
  readonly message: Uint8Array;
  readonly isStale: boolean;
}

/**
 * Reads a retained value or a cached answer without a subscription. A read only ever succeeds: if a subscription would
 * be refused, would have to wait or could give another result, there is none, and the caller subscribes. Errors, their
 * counters and the audit log therefore come from one place.
 */
export class DirectReads {
  private readonly filters = new RecentMap<Filter>(FILTER_CHARACTERS, FILTER_OVERHEAD);

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
  ) {}

  /**
   * Returns the newest retained value, and keeps its stream open for at least `linger` ms.
   * @throws TrunklineError FILTER_INVALID
   */
  value(reader: Reader, read: Read, linger: number): Found | undefined {
    const stream = this.registry.find(read.code, read.params);
    if (stream?.service !== read.service || stream.status === 'pending' || stream.answerLog !== undefined) return;
    if (stream.freshness?.isOutdated || stream.freshness?.isUncertain) return;
    if (isReadAsCall(stream) || !this.isAllowed(reader, read)) return;
    const { history, completeness } = stream;
    const filter = this.filterOf(reader, read);
    const message = history?.newestValue(filter);
    if (message === undefined) return;
    // The value of one key is current once the provider has sent it, even if other keys are still loading.
    const isCurrent =
      !completeness!.isLoading || (selectsOneKey(filter) && readU53(message, OFFSET.sequence) > history!.restartedAt);
    const isStale = stream.status === 'stale' || !isCurrent;
    // Wait for the first complete state, unless the provider is unavailable.
    if (!isCurrent && !completeness!.wasComplete && stream.status === 'live') return;
    if (!admitRead(this.core, reader, read, stream)) return;
    stream.ensureLinger().renew(Math.max(linger, stream.definition.linger));
    stream.messagesOut++;
    this.count(read.service, message);
    return { message, isStale };
  }

  /** Returns the last response of a cached answer. */
  answer(reader: Reader, read: Read): Found | undefined {
    const { service, code, params } = read;
    const message = service.answers?.lastResponse(read);
    if (message === undefined || isTombstone(message) || this.registry.find(code, params) !== undefined) return;
    if (service.placement?.isHere(code, params) === false || !this.isAllowed(reader, read)) return;
    if (!passes(this.filterOf(reader, read), message) || !admitRead(this.core, reader, read, undefined)) return;
    this.count(service, message);
    return { message, isStale: false };
  }

  private isAllowed({ principal, address }: Reader, { service, code, params, filter }: Read): boolean {
    const { limits, returnHandlers, authorize } = service.definition;
    if (authorize !== undefined || this.registry.gates.refusalOf(code) !== undefined) return false;
    // A user has at most one filter per subscription.
    const maxFilters = filter === '' ? Number.POSITIVE_INFINITY : principal.role.lowestLimit('maxFilters');
    if (Number.isFinite(maxFilters) && this.core.users.find(principal, address).subscriptions >= maxFilters)
      return false;
    // A reload or a change of the cluster may not have reached the stream yet.
    if (this.core.bulkTasks.behind || service.subscribers >= limits.maxSubscribers) return false;
    if (params.length > limits.maxParams) return false;
    if (filterRefusal(service, { code, params }, principal.role.filterFor('subscribe', code, params))) return false;
    if (ownFilterRefusal(service, code, filter)) return false;
    const handler = returnHandlers[0];
    return (handler === BROADCAST || handler === 'latest') && principal.role.allowsStream(code, params);
  }

  private filterOf({ principal }: Reader, { code, params, filter }: Read): Filter | undefined {
    const required = principal.role.filterFor('subscribe', code, params);
    if (required === '' && filter === '') return undefined;
    const key = `${filter.length} ${filter}${required}`;
    const known = this.filters.get(key);
    if (known !== undefined) return known;
    const compiled = compileJoined(this.core.filters, required, filter)!;
    this.filters.set(key, compiled);
    return compiled;
  }

  private count({ totals }: Service, message: Uint8Array): void {
    const { counters } = this.core;
    counters.requests++;
    counters.accepted++;
    const now = this.core.roughNow();
    totals.outcomes.responded(now, 0);
    totals.outcomes.answer(now);
    totals.errorShare.served(now);
    totals.shared++;
    totals.delivered++;
    totals.deliveredBytes += message.length;
  }
}
