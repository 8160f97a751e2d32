import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { linkMaySkip } from '../../streams/delivery/skipping.js';
import { streamOf } from '../../streams/status/upstream-events.js';
import type { RelayRequest } from './relay-request.js';

/** Time after which a stream's subscribers are checked again, in ms. One check covers all that have left meanwhile. */
const DELAY = 500;

/**
 * - `never`: the upstream stream holds no state.
 * - `offered`: it holds one, but the link must not skip.
 * - `permitted`: its dispatcher has been told that the link may skip.
 */
export type SkipState = 'never' | 'offered' | 'permitted';

/** Reports to an upstream dispatcher which requests it may skip responses for (PROTOCOL.md §49). */
export class SkipPermits implements TimerOwner {
  private readonly due = new Set<RelayRequest>();
  private readonly timer = new Timer(this);

  /** @param send Tells the upstream dispatcher whether the request's `skips` is `permitted`. */
  constructor(
    private readonly core: Core,
    private readonly send: (request: RelayRequest) => void,
  ) {}

  /** @param needsAll Whether a subscriber is known to need every response, which is reported at once. */
  review(request: RelayRequest, needsAll: boolean): void {
    if (request.skips === 'never') return;
    if (needsAll) this.set(request, 'offered');
    else if (request.skips === 'offered') {
      this.due.add(request);
      if (!this.timer.active) this.core.context.timers.start(this.timer, DELAY);
    }
  }

  check(request: RelayRequest, holdsState: boolean): void {
    this.stop(request);
    if (holdsState) this.set(request, linkMaySkip(streamOf(request.upstream)) ? 'permitted' : 'offered');
    else this.set(request, 'never');
  }

  onTimer(): void {
    this.core.bulkTasks.each([...this.due].values(), (request) => {
      if (this.due.has(request)) this.check(request, true);
    });
  }

  stop(request: RelayRequest): void {
    if (this.due.delete(request) && this.due.size === 0) this.core.context.timers.stop(this.timer);
  }

  private set(request: RelayRequest, skips: SkipState): void {
    const changesPermit = (request.skips === 'permitted') !== (skips === 'permitted');
    request.skips = skips;
    if (changesPermit) this.send(request);
  }
}
