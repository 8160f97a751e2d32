/** Number of outdated entries at which the list is compacted. */
const COMPACT_AT = 1024;

/** Body sizes of the messages that a queue has accepted but not stored yet, oldest first. */
export class BufferedSizes {
  /** For each message, the total size of all messages that were added before it. */
  private starts: number[] = [];
  private total = 0;

  add(size: number): void {
    this.starts.push(this.total);
    this.total += size;
  }

  /** Returns the total size of the newest `count` messages, in bytes. */
  newest(count: number): number {
    const { starts, total } = this;
    return total - (starts[Math.max(0, starts.length - count)] ?? total);
  }

  /** Discards the sizes of all but the newest `count` messages. */
  retain(count: number): void {
    const outdated = this.starts.length - count;
    if (count === 0) this.starts.length = 0;
    else if (outdated >= Math.max(COMPACT_AT, count)) this.starts = this.starts.slice(outdated);
  }
}
