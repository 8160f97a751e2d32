/** The reason for dead-lettering a message, and the message's delivery count. */
export interface DeadLetterCause {
  readonly count: number;
  readonly reason: string;
  /** False if no consumer has failed the message, as when it has expired. A consumer can give any `reason`. */
  readonly hasFailed: boolean;
  /** Size of the message, once it has had to wait for memory. */
  readonly size?: number;
}

/** Dead letters by sequence number, oldest first. */
export class DeadLetterList extends Map<number, DeadLetterCause> {
  /** Each new iterator would pass over the deleted entries again, which makes draining a long list quadratic. */
  private cursor: Iterator<number, undefined> | undefined = undefined;
  private head: number | undefined = undefined;

  get oldest(): number | undefined {
    if (this.size === 0) return undefined;
    this.cursor ??= this.keys();
    this.head ??= this.cursor.next().value;
    return this.head;
  }

  /** Returns the sequence numbers of up to `max` of the oldest dead letters. */
  first(max: number): number[] {
    const sequences: number[] = [];
    for (const sequence of this.keys()) if (sequences.push(sequence) === max) break;
    return sequences;
  }

  override delete(sequence: number): boolean {
    if (sequence === this.head) this.head = undefined;
    const isDeleted = super.delete(sequence);
    if (this.size === 0) this.cursor = undefined;
    return isDeleted;
  }
}
