import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { linkMaySkip } from '../../streams/delivery/skipping.js';
import { streamOf } from '../../streams/status/upstream-events.js';
import type { RelayRequest } from './relay-request.js';

/** Time after which a stream's subscribers are checked again, in ms. One check covers all that have left meanwhile. */
const DELAY = 500;

/** Reports to an upstream dispatcher which requests it may skip responses for (PROTOCOL.md §49). */
export class SkipPermits implements TimerOwner {
  private readonly due = new Set<RelayRequest>();
  private readonly timer = new Timer(this);

  /** @param send Sends the request's `permitsSkips`. */
  constructor(
    private readonly core: Core,
    private readonly send: (request: RelayRequest) => void,
  ) {}

  /** @param needsAll Whether a subscriber is known to need every response, which is reported at once. */
  review(request: RelayRequest, needsAll: boolean): void {
    if (needsAll) this.set(request, false);
    else if (request.holdsState && !request.permitsSkips) {
      this.due.add(request);
      if (!this.timer.active) this.core.context.timers.start(this.timer, DELAY);
    }
  }

  check(request: RelayRequest): void {
    this.stop(request);
    this.set(request, request.holdsState && linkMaySkip(streamOf(request.upstream)));
  }

  onTimer(): void {
    this.core.bulkTasks.each([...this.due].values(), (request) => {
      if (this.due.has(request)) this.check(request);
    });
  }

  stop(request: RelayRequest): void {
    if (this.due.delete(request) && this.due.size === 0) this.core.context.timers.stop(this.timer);
  }

  private set(request: RelayRequest, permitsSkips: boolean): void {
    if (request.permitsSkips === permitsSkips) return;
    request.permitsSkips = permitsSkips;
    this.send(request);
  }
}
