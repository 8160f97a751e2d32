import { type Range, Ranges } from '../ranges.js';
import type { Group } from './group.js';

const groupOf = (names: DeprecatedGroup) => names as Group;

/**
 * The members that `Group` keeps only for programs written against earlier releases.
 * @internal
 */
export abstract class DeprecatedGroup {
  /** @deprecated Use `isDone`. Returns a copy. */
  get acked(): Ranges {
    return rangesOf([...readSequences(groupOf(this))].filter((sequence) => groupOf(this).isDone(sequence)));
  }

  /** @deprecated Use `states.ready`. Returns a copy. */
  get ready(): Ranges {
    return rangesOf(groupOf(this).states.ready());
  }

  /** @deprecated Use `states.countOf`. Returns a copy. */
  get counts(): Map<number, number> {
    const counts = [...readSequences(groupOf(this))].map(
      (sequence) => [sequence, groupOf(this).countOf(sequence)] as const,
    );
    return new Map(counts.filter(([sequence, count]) => count > 1 && !groupOf(this).isDone(sequence)));
  }

  /** @deprecated Use `storage.reserved`. */
  get reserved(): number {
    return groupOf(this).storage.reserved;
  }

  /** @deprecated Use `storage.hasGroup`. */
  get stored(): boolean {
    return groupOf(this).storage.hasGroup;
  }

  /** @deprecated Use `inFlightCount`. */
  get outstanding(): number {
    return groupOf(this).inFlightCount;
  }

  /** @deprecated Use `states.waitingCount`. */
  get heldBack(): number {
    return groupOf(this).states.waitingCount;
  }

  /** @deprecated Use `states.countOf`, which does not count a delivery that is still in flight. */
  countOf(sequence: number): number {
    const { states, members } = groupOf(this);
    const contains = ({ first, last }: Range) => first <= sequence && sequence <= last;
    const inFlight = members.some((member) => [...member.inFlight.all()].some(contains));
    return Math.max(1, states.countOf(sequence) + (inFlight ? 1 : 0));
  }

  /** @deprecated Use `notifyLost`. */
  tellLost(): void {
    groupOf(this).notifyLost();
  }

  /** @deprecated Use `requeue`. */
  giveBack(parts: readonly Range[], delay: number, reason: string): void {
    groupOf(this).requeue(parts, delay, reason);
  }

  /** @deprecated Use `finishDeadLetter`. */
  buried(sequence: number): void {
    groupOf(this).finishDeadLetter(sequence);
  }

  /** @deprecated Use `skipTo`. */
  moveUp(from: number, to: number, reason: string): void {
    groupOf(this).skipTo(from, to, reason);
  }

  /** @deprecated Use `changed`. */
  touch(urgent?: boolean): void {
    groupOf(this).changed(urgent);
  }

  /** @deprecated Use `storage.whenStored`. */
  whenStored(done: () => void): void {
    groupOf(this).storage.whenStored(done);
  }
}

/** Yields the sequence numbers that the group has read and that are above its position. */
function* readSequences({ position, next }: Group): Generator<number> {
  for (let sequence = position + 1; sequence < next; sequence++) yield sequence;
}

function rangesOf(sequences: Iterable<number>): Ranges {
  const ranges = new Ranges();
  for (const sequence of sequences) ranges.add(sequence, sequence);
  return ranges;
}
