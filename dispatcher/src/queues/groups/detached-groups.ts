import type { Group } from './group.js';

/** A private group waits so long for its consumer, ms. */
const KEEP_FOR = 60_000;
/** So many wait in one queue. Beyond that the one that has waited for the longest time ends. */
const MAX_DETACHED = 10_000;

interface DetachedGroup {
  readonly group: Group;
  readonly until: number;
}

/**
 * Private groups whose consumers lost their sessions. A consumer that comes back goes on with its group: how often messages
 * were delivered, what became a dead letter and what was dropped meanwhile is known.
 */
export class DetachedGroups {
  /** By the name that the consumer is known by, the first that ends first. */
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

  /** The group of a consumer that is back. */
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

  /** Ends groups that have waited for too long. They do no harm before a message comes, so they need no timer. */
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
