import { type SourceParts, Timeout } from '../source.js';
import type { Snapshots } from './snapshots.js';

/** Time after another topic's snapshot, or a start without rows, until a table stops waiting, in steps of `STEP` ms. */
const STEPS = 10;
const STEP = 1000;

const NO_SNAPSHOT =
  'a table is waiting for a message that matches "snapshot" or "snapshotStart"; the feed must send one after each connection';

/** The declared snapshots that a service has received, of any topic. */
export type SeenSnapshots = Readonly<Pick<Snapshots, 'count' | 'isUnasked' | 'hasStarted'>>;

/** The wait of one topic for its declared snapshot. Changes that precede the snapshot are not the whole table. */
export class SnapshotWait {
  /** `started` lasts from `snapshotStart` to the first row. */
  state: 'waiting' | 'started' | 'over';
  /** The number of snapshots before the last outage, and before the current subscription. */
  private readonly before = { outage: 0, subscription: 0 };
  private steps = { withSnapshot: 0, without: 0 };
  private readonly timeout: Timeout;

  /** @param onOmitted Called if the feed's snapshots have had nothing for the topic. */
  constructor(
    private readonly seen: SeenSnapshots,
    private readonly parts: SourceParts,
    private readonly onOmitted: () => void,
  ) {
    // The state of a topic without subscribers is created by its first row, which follows the start.
    this.state = seen.isUnasked && seen.hasStarted ? 'started' : 'waiting';
    this.timeout = new Timeout(parts.context.timers, () => this.step());
  }

  outageBegan(): void {
    this.before.outage = this.seen.count;
  }

  /** Prepares for a new subscription. */
  restart(): void {
    this.state = 'waiting';
    this.before.subscription = this.before.outage;
  }

  started(): void {
    if (this.state === 'waiting') this.state = 'started';
    this.steps.withSnapshot = 0;
  }

  /** Times the wait while messages can arrive. Returns false if it is over. */
  proceed(): boolean {
    if (this.state === 'over') return false;
    if (!this.timeout.active) this.timeout.start(STEP);
    return true;
  }

  suspend(): void {
    this.timeout.stop();
    this.steps = { withSnapshot: 0, without: 0 };
  }

  end(): void {
    this.state = 'over';
    this.suspend();
  }

  private step(): void {
    this.timeout.start(STEP);
    if (this.seen.count > this.before.subscription) {
      if (++this.steps.withSnapshot === STEPS) this.onOmitted();
    } else if (++this.steps.without === STEPS) this.parts.statistics.advise(NO_SNAPSHOT);
  }
}
