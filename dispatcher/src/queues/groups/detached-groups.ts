import type { Group } from './group.js';

/** How long a private group is kept after its consumer disconnects, in ms. */
const KEEP_FOR = 60_000;
/** Maximum number of detached groups per queue. Above the limit, the oldest detached group is closed. */
const MAX_DETACHED = 10_000;

interface DetachedGroup {
  readonly group: Group;
  readonly until: number;
}

/**
 * Keeps the private groups of consumers that lost their session. A reconnecting consumer resumes its group with the
 * delivery counts, dead letters and losses intact.
 */
export class DetachedGroups {
  /** Detached groups by consumer ID, oldest first. */
  private readonly groups = new Map<string, DetachedGroup>();

  constructor(
    private readonly now: () => number,
    private readonly end: (group: Group) => void,
  ) {}

  get size(): number {
    return this.groups.size;
  }

  add(consumer: string, group: Group): void {
    const before = this.take(consumer);
    if (before !== undefined) this.end(before);
    this.groups.set(consumer, { group, until: this.now() + KEEP_FOR });
    if (this.groups.size > MAX_DETACHED) this.endFirst();
    this.endOld();
  }

  /** Removes and returns the group of a consumer that has reconnected. */
  take(consumer: string): Group | undefined {
    const found = this.groups.get(consumer);
    this.groups.delete(consumer);
    return found?.group;
  }

  *values(): Generator<Group> {
    for (const { group } of this.groups.values()) yield group;
  }

  private endFirst(): void {
    for (const [consumer, { group }] of this.groups) {
      this.groups.delete(consumer);
      this.end(group);
      return;
    }
  }

  /** Closes expired groups. No timer is needed, because an expired group has no effect until the next publish. */
  endOld(): void {
    for (const [consumer, { group, until }] of this.groups) {
      if (until > this.now()) return;
      this.groups.delete(consumer);
      this.end(group);
    }
  }

  clear(): void {
    this.groups.clear();
  }
}
