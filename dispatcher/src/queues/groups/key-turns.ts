import { Fifo } from '@trunkline/proto/internal';
import { State } from './message-page.js';
import type { MessageStates, ReadyRun } from './message-states.js';
import type { Selection } from './selection.js';

/** The list is compacted when it has this many entries more than twice the number of ready messages. */
const MAX_STALE = 1024;

/**
 * The ready messages of an ordered queue, in the order in which they became ready. A key has at most one, so the keys
 * take turns. An entry whose message has left by another way is stale.
 */
export class KeyTurns {
  private readonly entries = new Fifo<number>();
  /** Number of entries that have been removed from the front. */
  private shifted = 0;
  /** For each consumer with its own filter, the number of entries that it has passed, including the removed ones. */
  private passed = new WeakMap<Selection, number>();

  constructor(private readonly states: MessageStates) {}

  add(first: number, last: number): void {
    if (this.entries.size > 2 * this.states.readyCount + MAX_STALE) this.compact();
    for (let sequence = first; sequence <= last; sequence++) this.entries.push(sequence);
  }

  /** Returns the message whose turn it is, with the consecutive ones whose turns follow, up to `max` in all. */
  next(max: number, selection: Selection | undefined): ReadyRun | undefined {
    const { entries } = this;
    for (; entries.size > 0 && !this.isReady(entries.peek()!); this.shifted++) entries.shift();
    const index = selection === undefined ? 0 : this.firstSelectable(selection);
    const first = entries.at(index);
    if (first === undefined) return undefined;
    let count = 1;
    while (count < max && entries.at(index + count) === first + count) count++;
    return this.states.firstReady(count, first);
  }

  /** Returns the messages of the next `max` turns. */
  upcoming(max: number): number[] {
    const found: number[] = [];
    for (let index = 0; index < Math.min(max, this.entries.size); index++) {
      const sequence = this.entries.at(index)!;
      if (this.isReady(sequence)) found.push(sequence);
    }
    return found;
  }

  private firstSelectable(selection: Selection): number {
    const { entries, shifted } = this;
    let index = Math.max(0, (this.passed.get(selection) ?? 0) - shifted);
    for (; index < entries.size; index++) {
      const sequence = entries.at(index)!;
      if (this.isReady(sequence) && !selection.hasExcluded(sequence)) break;
    }
    this.passed.set(selection, shifted + index);
    return index;
  }

  private isReady(sequence: number): boolean {
    return this.states.stateOf(sequence) === State.READY;
  }

  private compact(): void {
    for (const sequence of new Set(this.entries.take())) if (this.isReady(sequence)) this.entries.push(sequence);
    this.passed = new WeakMap();
  }
}
