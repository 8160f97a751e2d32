import { Fifo } from '@trunkline/proto/internal';
import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { State } from './message-page.js';

/**
 * Number of the latest reports of finished messages that are repeated after a reconnect.
 * @limit Dead letters and removals that are reported again to a consumer without a group after a reconnect | The latest
 * {count} | An earlier message can be delivered again after a restart.
 */
const MAX_REPEATED = 1024;

type FinishReason = 'dead letter' | 'removed';

/**
 * A consumer without a group keeps its own resume position. These reports tell it which messages it must not resume
 * after although it has not received them, and which ones it need no longer wait for (PROTOCOL.md M-99).
 */
export class PositionReports {
  private recent: Fifo<{ readonly sequence: number; readonly reason: FinishReason }> | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** Reports an unfinished message that later ones may overtake. */
  pending(sequence: number): void {
    for (const { port } of this.group.members) port.scheduled?.(sequence);
  }

  /** Reports that a message will not be delivered again. */
  finished(sequence: number, reason: FinishReason): void {
    this.recent ??= new Fifo();
    if (this.recent.size === MAX_REPEATED) this.recent.shift();
    this.recent.push({ sequence, reason });
    this.sendFinished(sequence, reason);
  }

  private sendFinished(sequence: number, reason: FinishReason): void {
    for (const { port } of this.group.members) port.lost(0, sequence, sequence, reason);
  }

  /** Called before the group settles a message that an operator has removed. */
  removed(sequence: number): void {
    if (this.isPending(sequence)) this.finished(sequence, 'removed');
  }

  /** Reports the finished messages among those that were taken back from the consumer, which expects them again. */
  recalled(ranges: readonly Range[]): void {
    for (const { first, last } of ranges) {
      for (let sequence = first; sequence <= last; sequence++) {
        if (this.group.isDone(sequence)) this.finished(sequence, 'removed');
      }
    }
  }

  /** Called when the consumer resumes after this sequence number, and so has no need for the earlier reports. */
  resumedAfter(position: number): void {
    this.recent?.retain(({ sequence }) => sequence > position);
  }

  /** Repeats the reports that a reconnected consumer may have missed. */
  repeat(): void {
    const { states, next, position } = this.group;
    for (const { sequence, reason } of this.recent?.values() ?? []) this.sendFinished(sequence, reason);
    // Nothing overtakes the latest message while it is held. It may be a duplicate, which the report would revive.
    const end = states.stateOf(next - 1) === State.HELD ? next - 1 : next;
    let sequence = position + 1;
    for (const { first, last } of [...states.settledIn(sequence, end - 1), { first: end, last: end }]) {
      for (; sequence < first; sequence++) if (this.isPending(sequence)) this.pending(sequence);
      sequence = last + 1;
    }
  }

  private isPending(sequence: number): boolean {
    const { states } = this.group;
    const state = states.stateOf(sequence);
    if (state === State.DEAD || state === State.MOVING) return true;
    if (state === State.SCHEDULED) return true;
    return (state === State.DELAYED || state === State.HELD) && states.countOf(sequence) === 0;
  }
}
