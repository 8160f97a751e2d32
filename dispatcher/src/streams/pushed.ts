// A stream of a service with the option `push` has no upstream subscription: its owner serves it from what is pushed.

import type { Core } from '../core/core.js';
import { PushState } from './kinds/state.js';
import { clearHistory } from './retained/retention.js';
import { RingHistory } from './retained/ring.js';
import { watchSource } from './status/source-health.js';
import { awaitNextValue } from './status/state-wait.js';
import { BOUNDARY, SHUTDOWN_REASON, updateStatus } from './status/stream-status.js';
import type { Stream } from './stream.js';

/**
 * Fractions of the memory limit for the pushed streams without subscribers: normally, and when memory is short.
 * @limit Pushed streams without subscribers | {share} of `memory.limit`, or {share SHORTAGE_SHARE} while new streams
 * are refused | Their rings are shortened, and then the least recently used are closed.
 */
const SHARE = 1 / 4;
const SHORTAGE_SHARE = 1 / 16;
/**
 * The part of that share below which rings are not shortened. Abandoned streams would otherwise fill all of it, and
 * leave no history for a page that reloads.
 */
const HISTORY_SHARE = 1 / 2;
/** Heap size of a stream without its params and responses, in bytes. */
const STREAM_BYTES = 1536;
/**
 * Fraction of a limit that remains in use after an eviction. V8 skips the deleted entries of a collection one by one, so
 * finding the oldest stream again for every post would take quadratic time.
 */
export const EVICT_TO = 255 / 256;

/** A stopping dispatcher refuses HTTP requests, but posts reach a node through the others until its handover. */
export const takesPosts = ({ core, placement }: Stream['service']): boolean =>
  !(placement === undefined ? core.isDraining : core.stopping);

/** Makes a stream live, because this dispatcher takes its posts from now on. */
export function beginPush(stream: Stream): void {
  if (stream.isPushed) return;
  if (stream.isDetached || stream.execution !== '') {
    stream.end({ code: 'NOT_PROVIDED', message: `service ${stream.code} is now pushed`, retryable: true });
    return;
  }
  if (!takesPosts(stream.service)) {
    endPush(stream);
    return;
  }
  stream.stateAs(PushState).isPushed = true;
  stream.generation = stream.core.nextGeneration();
  stream.service.unserved.delete(stream);
  stream.source?.cancelRetry();
  stream.history?.abandonResync();
  stream.completeness?.settle();
  watchSource(stream);
  updateStatus(stream, BOUNDARY);
}

/** Stops taking posts for a stream, without a change of its status. */
export function leavePush(stream: Stream): void {
  if (stream.isPushed) stream.stateAs(PushState).isPushed = false;
}

/** Makes a stream stale, because this dispatcher takes no more posts. */
export function endPush(stream: Stream): void {
  leavePush(stream);
  updateStatus(stream, { kind: 'unserved', reason: SHUTDOWN_REASON, provider: '' });
}

/** Drops a pushed last value after a newer one may have been lost. No provider would send the current one again. */
export function dropPushedValue(stream: Stream): void {
  const { history, service } = stream;
  if (!service.definition.push || history?.keep.mode !== 'last' || !history.hasValues) return;
  clearHistory(stream);
  if (service.definition.loadWait !== 0) awaitNextValue(stream);
}

/** The pushed streams of all services that have no subscribers, least recently used first. */
export class UnreadStreams {
  /** The sizes exclude the old responses of rings, which the budget counts and can release at any time. */
  private readonly sizes = new Map<Stream, number>();
  private bytes = 0;

  constructor(private readonly core: Core) {}

  /** Called when a stream has received a post, or has become used or unused. */
  update(stream: Stream): void {
    const before = this.sizes.get(stream);
    if (before !== undefined) {
      this.bytes -= before;
      this.sizes.delete(stream);
    }
    const { history } = stream;
    const { rings } = this.core.memory.retained;
    const ring = history instanceof RingHistory ? history : undefined;
    const isUnread = stream.isPushed && stream.linger?.isUnused === true;
    ring?.moveTo(isUnread ? rings.unread : rings.others);
    if (!isUnread) return;
    const size = STREAM_BYTES + stream.params.length + (history?.memoryBytes ?? 0) - (ring?.oldBytes ?? 0);
    this.sizes.set(stream, size);
    this.bytes += size;
  }

  /** Shortens rings, and then closes streams, until the rest fits into its share. Returns the number of closed streams. */
  trim(): number {
    const { memory } = this.core;
    const max = memory.limit * (memory.refusesStreams ? SHORTAGE_SHARE : SHARE);
    const { rings } = memory.retained;
    const { unread } = rings;
    const maxHistory = Math.max(max - this.bytes, max * HISTORY_SHARE);
    rings.shorten(unread.oldBytes - maxHistory, unread);
    if (this.bytes + unread.oldBytes <= max) return 0;
    const { size } = this.sizes;
    for (const stream of this.sizes.keys()) {
      if (this.bytes + unread.oldBytes <= max * EVICT_TO) break;
      stream.linger!.reclaim();
    }
    return size - this.sizes.size;
  }
}
