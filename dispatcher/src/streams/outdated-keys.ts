import { Timer, type TimerOwner } from '@trunkline/proto';
import type { Stream } from './stream.js';

/** Time to wait for a restarted provider to resend more keys before the remaining retained keys are deleted, in ms. */
const SETTLED_AFTER = 200;

/**
 * Deletes retained keys that a restarted provider did not send again. The deletion waits until the provider has
 * reported its initial state as complete and no more keys have arrived for a while.
 */
export class OutdatedKeys implements TimerOwner {
  private readonly timer = new Timer(this);
  private generation = 0;
  private left = 0;

  constructor(private readonly stream: Stream) {}

  /**
   * Called when a provider has sent its complete initial state. `generation` identifies the subscription at that
   * provider.
   */
  loaded(generation: number): void {
    this.generation = generation;
    this.left = this.count();
    if (this.left > 0) this.start();
    else this.forget();
  }

  private count(): number {
    return this.stream.history?.outdated(this.generation, false) ?? 0;
  }

  private forget(): void {
    const { history, cluster, sequence } = this.stream;
    history?.outdated(this.generation, true);
    const first = cluster && history?.firstKey;
    // If keys were evicted, other nodes keep theirs, because some of them may be current.
    if (first !== undefined && !history!.hasEvictedKeys) cluster!.keysForgotten(Math.min(first - 1, sequence));
  }

  private start(): void {
    this.stream.core.context.timers.start(this.timer, SETTLED_AFTER);
  }

  stop(): void {
    this.stream.core.context.timers.stop(this.timer);
  }

  onTimer(): void {
    // Do not delete retained keys after a failover, because the new provider has not finished sending its initial
    // state.
    if (this.stream.generation !== this.generation) return;
    const left = this.count();
    if (left < this.left) {
      this.left = left;
      this.start();
    } else this.forget();
  }
}
