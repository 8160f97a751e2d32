import { type Clock, Timer, type Timers } from '@trunkline/proto/internal';
import type { Group } from '../groups/group.js';

/** Time by which each waiting group delays the write of all, in ms. It bounds the writes to 40 groups per second. */
const DELAY_PER_GROUP = 25;

/** Collects the groups that have only skipped messages since their last write, because a queue can have thousands. */
export class SkippedPositions {
  private readonly groups = new Set<Group>();
  /** Time at which the first of these groups was added, on the monotonic clock. */
  private since = 0;
  private readonly timer = new Timer({ onTimer: () => this.review() });
  private isClosed = false;

  /** @param write Adds a group to the next commit. */
  constructor(
    private readonly clock: Clock,
    private readonly timers: Timers,
    private readonly write: (group: Group) => void,
  ) {}

  add(group: Group): void {
    this.groups.add(group);
    if (this.timer.active || this.isClosed) return;
    this.since = this.clock.now();
    this.timers.start(this.timer, 0);
  }

  /** Called when a commit includes the group for another reason. */
  delete(group: Group): void {
    if (this.groups.size > 0) this.groups.delete(group);
  }

  private review(): void {
    const wait = this.since + DELAY_PER_GROUP * (this.groups.size - 1) - this.clock.now();
    if (wait > 0) this.timers.start(this.timer, wait);
    else this.flush();
  }

  flush(): void {
    this.timers.stop(this.timer);
    for (const group of this.groups) this.write(group);
    this.groups.clear();
  }

  close(): void {
    this.isClosed = true;
    this.timers.stop(this.timer);
  }
}
