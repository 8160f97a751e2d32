import { Timer, type TimerOwner } from '@trunkline/proto';
import type { Stream } from './stream.js';

/** Outdated keys are deleted after the provider has resent none of them for this long, in ms. */
const SETTLED_AFTER = 200;

/**
 * Deletes retained keys that a restarted provider did not send again. Deletion starts after the provider reports that
 * its initial state is complete, plus a quiet period for keys that are still in flight.
 */
export class OutdatedKeys implements TimerOwner {
  private readonly timer = new Timer(this);
  private generation = 0;
  private left = 0;

  constructor(private readonly stream: Stream) {}

  /** Called when the provider of the given generation has sent its complete initial state. */
  loaded(generation: number): void {
    this.generation = generation;
    this.left = this.count(false);
    if (this.left > 0) this.start();
    else this.count(true);
  }

  private count(forget: boolean): number {
    return this.stream.history?.outdated(this.generation, forget) ?? 0;
  }

  private start(): void {
    this.stream.core.context.timers.start(this.timer, SETTLED_AFTER);
  }

  stop(): void {
    this.stream.core.context.timers.stop(this.timer);
  }

  onTimer(): void {
    // Another provider has taken over and has not finished sending its initial state.
    if (this.stream.generation !== this.generation) return;
    const left = this.count(false);
    if (left < this.left) {
      this.left = left;
      this.start();
    } else this.count(true);
  }
}
