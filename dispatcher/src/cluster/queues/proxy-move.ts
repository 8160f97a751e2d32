import { singleMessage, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { NodeSession } from '../rpc/node-session.js';
import type { RemoteConsumer } from './remote-consumer.js';

/** Time for which deliveries pause so that running jobs can finish, in ms. It doubles with each attempt. */
const FIRST_WAIT_MS = 1000;
const MAX_WAIT_MS = 8000;
/** Time between two attempts, as a multiple of the last wait. */
const REST = 10;
const POLL_MS = 20;

export interface MovingProxy {
  readonly home: NodeSession;
  readonly consumers: ReadonlyMap<number, RemoteConsumer>;
  /** Pauses or resumes the deliveries, according to `isUnderWay`. */
  wake(): void;
  /** Replaces the session. */
  move(): void;
}

/**
 * Finds the moment at which a proxy can change its session without repeating a job: its consumers hold no message, and
 * the answer to a MARK shows that the home has read all of their acknowledgements.
 */
export class ProxyMove implements TimerOwner {
  private readonly timer = new Timer(this);
  private wait = FIRST_WAIT_MS;
  /** The end of the current attempt's wait for jobs, or the earliest start of the next attempt. */
  private until = Number.NEGATIVE_INFINITY;
  /** In `pausing`, deliveries may still be on their way. In `finishing`, all have arrived. */
  private phase: 'resting' | 'pausing' | 'finishing' = 'resting';
  private lastMark = 0;
  /** The number of settlements before the unanswered MARK, if there is one. */
  private markedAfter: number | undefined = undefined;

  constructor(
    private readonly core: Core,
    private readonly proxy: MovingProxy,
  ) {}

  get isUnderWay(): boolean {
    return this.phase !== 'resting';
  }

  /** Whether prefetched messages can be handed back. Any earlier, the deliveries on their way would overtake them. */
  get mayRecall(): boolean {
    return this.phase === 'finishing';
  }

  attempt(): void {
    const { core, proxy } = this;
    if (this.isUnderWay || core.isDraining || core.now() < this.until) return;
    if (proxy.consumers.size === 0) proxy.move();
    else {
      this.phase = 'pausing';
      proxy.wake();
      this.mark();
    }
  }

  onTimer(): void {
    const { core, proxy } = this;
    const hasJobs = this.consumers.some(({ holdsMessages }) => holdsMessages);
    if (!proxy.home.hasBetterRoute || core.isDraining || (hasJobs && core.now() >= this.until)) {
      this.giveUp();
      return;
    }
    core.context.timers.start(this.timer, POLL_MS);
    if (!hasJobs && this.markedAfter === undefined) this.mark();
  }

  private mark(): void {
    this.markedAfter = this.settlements;
    this.proxy.home.session!.sendEncoded(singleMessage({ type: Type.MARK, sequence: ++this.lastMark }));
  }

  marked(sequence: number): void {
    if (sequence !== this.lastMark || !this.isUnderWay) return;
    const isQuiet = this.markedAfter === this.settlements && this.consumers.every((each) => each.inFlightCount === 0);
    this.markedAfter = undefined;
    if (isQuiet && this.proxy.home.hasBetterRoute && !this.core.isDraining) this.proxy.move();
    else if (this.phase === 'pausing') {
      this.phase = 'finishing';
      this.until = this.core.now() + this.wait;
      this.core.context.timers.start(this.timer, POLL_MS);
      this.proxy.wake();
    }
  }

  private giveUp(): void {
    this.phase = 'resting';
    this.until = this.core.now() + REST * this.wait;
    this.wait = Math.min(MAX_WAIT_MS, 2 * this.wait);
    this.markedAfter = undefined;
    this.proxy.wake();
  }

  private get consumers(): RemoteConsumer[] {
    return [...this.proxy.consumers.values()];
  }

  private get settlements(): number {
    return this.consumers.reduce((sum, { settlements }) => sum + settlements, 0);
  }

  stop(): void {
    this.core.context.timers.stop(this.timer);
  }
}
