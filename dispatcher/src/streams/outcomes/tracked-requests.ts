import type { Ending } from '../../providers/upstream.js';
import type { Stream } from '../stream.js';
import {
  hasOutcome,
  type RequestEvent,
  type RequestProgress,
  type RequestStage,
  requestEnded,
  requestResponded,
} from './request-progress.js';

/**
 * Follows the requests that share a subscription to their outcomes. As a base class, it costs a subscription no further
 * object, and a delivery no indirection.
 */
export abstract class TrackedRequests implements RequestProgress {
  abstract readonly lane: { readonly stream: Stream };
  /** ID of the first request, or 0. */
  protected abstract first: number;
  /** The progress of the first request. */
  stage: RequestStage = 'counted';
  askedAt = 0;
  /** The progress of the further requests that have no outcome yet, by ID. */
  private uncounted: Map<number, RequestProgress> | undefined = undefined;
  /** Whether a request has had no response yet. It is all that later responses have to check. */
  protected awaitsResponse = false;

  /** Starts to follow a new request, so that its outcome is counted. */
  track(request: number, stage: RequestStage): void {
    const askedAt = this.lane.stream.core.roughNow();
    if (request === this.first) {
      this.stage = stage;
      this.askedAt = askedAt;
    } else {
      this.uncounted ??= new Map();
      this.uncounted.set(request, { stage, askedAt });
    }
    this.awaitsResponse = true;
  }

  /** Passes an event to the progress of a request. */
  advance(request: number, event: RequestEvent): void {
    const progress = request === this.first ? this : this.uncounted?.get(request);
    if (progress === undefined) return;
    event(progress, this.lane.stream);
    if (hasOutcome(progress)) this.uncounted?.delete(request);
    else if (progress.stage === 'subscribed') this.awaitsResponse = true;
  }

  protected advanceAll(event: RequestEvent): void {
    event(this, this.lane.stream);
    if (this.uncounted !== undefined) for (const request of this.uncounted.keys()) this.advance(request, event);
  }

  protected countResponse(): void {
    this.awaitsResponse = false;
    this.advanceAll(requestResponded);
  }

  /** Counts the end of the subscription for the requests that have no outcome yet. */
  countEnd(ending: Ending): void {
    const { stream } = this.lane;
    requestEnded(this, stream, ending);
    if (this.uncounted !== undefined) for (const other of this.uncounted.values()) requestEnded(other, stream, ending);
  }
}
