import type { Group } from './group.js';

/** How long the state of a consumer without a group name is kept after the consumer disconnects, in ms. */
const KEEP_FOR = 60_000;
/**
 * Maximum number of disconnected consumers per queue whose state is kept. Above the limit, the oldest state is
 * discarded.
 */
const MAX_DETACHED = 10_000;

interface DetachedGroup {
  readonly group: Group;
  readonly until: number;
}

/**
 * Keeps the state of disconnected consumers that named no group. Each such consumer has a private group, which it
 * resumes after a reconnect with its delivery counts intact.
 */
export class DetachedGroups {
  /** Saved states of disconnected consumers, by consumer ID, oldest first. */
  private readonly groups = new Map<string, DetachedGroup>();

  constructor(
    private readonly now: () => number,
    private readonly end: (group: Group) => void,
  ) {}

  add(consumer: string, group: Group): void {
    const before = this.take(consumer);
    if (before !== undefined) this.end(before);
    this.groups.set(consumer, { group, until: this.now() + KEEP_FOR });
    if (this.groups.size > MAX_DETACHED) this.endFirst();
    this.endOld();
  }

  /**
   * Returns the state that was saved when a consumer disconnected, so that the consumer can resume. The saved entry is
   * removed.
   */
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

  /**
   * Discards the saved state of consumers that did not reconnect in time. No timer is needed, because leftover state
   * has no effect until the next publish.
   */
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
