/**
 * Messages to delete from the store. `trim` deletes the oldest messages that the queue has discarded, and `drop`
 * deletes all messages.
 */
export type Deletion = 'trim' | 'drop';

/** The changes of one queue, other than new messages, that the next commit must write. */
export class PendingCommit {
  private record = false;
  private trim = false;
  private drop = false;

  /** Whether the queue's record must be written. */
  get hasRecord(): boolean {
    return this.record;
  }

  /**
   * The pending deletion of stored messages, if any. Deleting all messages takes precedence over deleting the oldest.
   */
  get deletion(): Deletion | undefined {
    return this.drop ? 'drop' : this.trim ? 'trim' : undefined;
  }

  /** Schedules a write of the queue's record, and optionally a deletion. */
  add(deletion?: Deletion): void {
    this.record = true;
    if (deletion === 'trim') this.trim = true;
    if (deletion === 'drop') this.drop = true;
  }

  /**
   * Resets the pending changes once a commit includes them, and returns the pending deletion. If that commit fails,
   * call `add` to restore the changes.
   */
  take(): Deletion | undefined {
    const { deletion } = this;
    this.record = false;
    this.trim = false;
    this.drop = false;
    return deletion;
  }
}
