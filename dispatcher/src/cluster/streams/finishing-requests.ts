import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Upstream } from '../../providers/upstream.js';
import { hasCall, isRunningCall, servesCalls } from '../../streams/answers/call-rules.js';
import { warnOfCutOffCalls } from '../../streams/answers/call-warnings.js';
import type { Stream } from '../../streams/stream.js';
import { requestHash } from '../membership/owner-table.js';
import { joinedRanges, MAX_RANGES } from '../membership/served-codes.js';
import { NodeProvider } from './node-provider.js';

/** Interval for checking whether the requests have finished, in ms. */
const POLL_MS = 100;

/** Whether a call is running for which the wait is limited: by its age, the provider's stop or the service's `deadline`. */
function isAwaitedCall(stream: Stream, upstream: Upstream, isRecent: boolean): boolean {
  const { isNode, stop } = upstream.provider;
  const isLimited =
    (isRecent && upstream.state === 'live' && hasCall(stream)) || stop !== undefined || servesCalls(stream);
  return isLimited && !isNode && isRunningCall(stream, upstream);
}

/**
 * The requests that this node no longer owns but completes, because a provider is already working on them. Handing them
 * over would run them twice. The lease lists these requests, so their new owners wait while all other streams move.
 */
export class FinishingRequests implements TimerOwner {
  /** Maps each stream to whether its request was still in progress at the last check. */
  private readonly streams = new Map<Stream, boolean>();
  private readonly timer = new Timer(this);
  /** Time after which a node that is shutting down no longer waits for providers, in ms. */
  private deadline = Number.POSITIVE_INFINITY;

  /**
   * @param patience Returns how long a provider that has accepted a request may take for its answer, in ms.
   * @param onFinished Called with the streams that can be handed over now, or have closed.
   */
  constructor(
    private readonly core: Core,
    private readonly patience: () => number,
    private readonly onFinished: (streams: readonly Stream[]) => void,
  ) {}

  /** Whether this node is completing the stream's request. One that has lost its provider may be at the new owner already. */
  has(stream: Stream): boolean {
    return this.streams.size > 0 && this.streams.has(stream) && stream.served && !stream.isNumberedElsewhere;
  }

  /** Keeps the stream on this node if its request is in progress. Returns true if the stream stays. */
  keep(stream: Stream): boolean {
    if (this.has(stream)) return true;
    if (!this.isInProgress(stream)) return false;
    this.streams.set(stream, true);
    if (!this.timer.active) this.core.context.timers.start(this.timer, POLL_MS);
    return true;
  }

  private isInProgress(stream: Stream): boolean {
    const now = this.core.now();
    if (now >= this.deadline) return false;
    const isRecent = now - stream.since < this.patience();
    if (stream.upstreams.some((upstream) => isAwaitedCall(stream, upstream, isRecent))) return true;
    if (stream.members === 0) return false;
    // Only a shutdown waits for any other call that has begun to answer, because only its wait is limited.
    const isAwaited = this.deadline < Number.POSITIVE_INFINITY && hasCall(stream);
    if (stream.messagesIn > 0 && !isAwaited) return false;
    // An accepted request without a response may be a quiet subscription, for which a shutdown does not wait and a
    // handover only for a limited time.
    const mayAnswer = isAwaited || (this.deadline === Number.POSITIVE_INFINITY && isRecent);
    const isWorking = ({ state, provider }: Upstream) =>
      !(provider instanceof NodeProvider) && (state === 'requested' || (state === 'live' && mayAnswer));
    return stream.upstreams.some(isWorking);
  }

  /** Limits the wait for all requests, because the node is shutting down. */
  limit(): void {
    this.deadline = this.core.now() + this.patience();
  }

  onTimer(): void {
    const finished: Stream[] = [];
    for (const [stream, wasInProgress] of this.streams) {
      const isInProgress = this.isInProgress(stream);
      // Wait for one more check after the first response, because the end of the stream often follows at once.
      if (isInProgress || (wasInProgress && stream.served)) this.streams.set(stream, isInProgress);
      else {
        this.streams.delete(stream);
        finished.push(stream);
      }
    }
    if (this.streams.size > 0) this.core.context.timers.start(this.timer, POLL_MS);
    if (this.core.now() >= this.deadline) warnOfCutOffCalls(finished.flatMap(({ upstreams }) => upstreams));
    if (finished.length > 0) this.onFinished(finished);
  }

  requests(): Stream[] {
    return [...this.streams.keys()];
  }

  stop(): void {
    this.core.context.timers.stop(this.timer);
  }
}

/**
 * Returns the hashes of the requests, as ascending pairs of first and last hash. If there are too many requests for a
 * lease, the ranges are widened, which only delays the handover of some other streams.
 */
export function hashRanges(requests: readonly Pick<Stream, 'code' | 'params'>[]): readonly number[] {
  const hashes = requests.map(({ code, params }) => requestHash(code, params));
  for (let width = 1; ; width *= 4) {
    const starts = new Set(hashes.map((hash) => hash - (hash % width)));
    if (starts.size <= MAX_RANGES) return joinedRanges([...starts].map((from) => ({ from, to: from + width - 1 })));
  }
}
