import { type FaultListener, Fifo, type Flushable, reportFault } from '@trunkline/proto/internal';
import { acceptSlices } from '@trunkline/proto/internal/node';

/** Time for which items are flushed before the event loop gets a turn, in ms. */
const SLICE_MS = 5;

/** Flushes items in order, in time slices, so that the work for 10,000 HTTP clients delays no other session. */
export class FlushQueue {
  private readonly waiting = new Fifo<Flushable>();
  private scheduled = false;
  private expectsMore = false;
  /** Time after which the next slice no longer waits for further items. */
  private gatherUntil: number | undefined = undefined;

  constructor(private readonly onFault: FaultListener | undefined) {}

  add(item: Flushable): void {
    this.waiting.push(item);
    this.schedule();
  }

  /** Postpones the next slice by one event-loop iteration. Repeated calls postpone it by at most one slice's time. */
  expectMore(): void {
    const now = performance.now();
    this.gatherUntil ??= now + SLICE_MS;
    this.expectsMore = now < this.gatherUntil;
  }

  private schedule(): void {
    if (this.scheduled) return;
    this.scheduled = true;
    acceptSlices.defer(() => this.run());
  }

  private run(): void {
    if (this.expectsMore) {
      this.expectsMore = false;
      acceptSlices.defer(() => this.run());
      return;
    }
    this.gatherUntil = undefined;
    const until = performance.now() + SLICE_MS;
    do {
      try {
        this.waiting.shift()!.flush();
      } catch (error) {
        reportFault(this.onFault, error);
      }
    } while (this.waiting.size > 0 && performance.now() < until);
    this.scheduled = false;
    if (this.waiting.size > 0) this.schedule();
  }
}
