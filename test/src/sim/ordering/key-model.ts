// The rules of `"order": "key"`, as a function of what the handlers of one group have seen. The simulator and the tests
// with real processes share it. All times are on one clock.

export interface Run {
  readonly startedAt: number;
  /** Undefined if the handler has not returned, for example because its process was killed. */
  readonly endedAt?: number | undefined;
  readonly hasSucceeded: boolean;
  /** Whether the run may have outlived its session. It has not if the dispatcher has accepted its outcome. */
  readonly mayHaveLapsed: boolean;
}

export interface QueuedMessage {
  readonly sequence: number;
  /** Empty for a message without a key. */
  readonly key: string;
  readonly runs: readonly Run[];
  /** Whether it was published with a delay. */
  readonly isScheduled?: boolean;
  /** The time at which it was stored, plus that delay, on the queue's clock. Undefined if no group has read it. */
  readonly joinedAt?: number | undefined;
  /** The earliest time at which it may have been deleted. */
  readonly deletedAt?: number | undefined;
  readonly deadLetteredAt?: number | undefined;
  /** The time from which it waits for nothing, because the queue has not been ordered throughout its life. */
  readonly unorderedFrom?: number | undefined;
}

export interface Disorder {
  readonly check: 'predecessors' | 'order' | 'overlap';
  readonly what: string;
}

const finishedAt = ({ runs, deletedAt = Infinity, deadLetteredAt = Infinity }: QueuedMessage): number =>
  Math.min(deletedAt, deadLetteredAt, ...runs.map((run) => (run.hasSucceeded ? run.endedAt! : Infinity)));

/** A scheduled message joins its key when it is due, and any other when it is stored. */
function precedes(one: QueuedMessage, other: QueuedMessage): boolean {
  if (!one.isScheduled && !other.isScheduled) return one.sequence < other.sequence;
  if (one.joinedAt === undefined || other.joinedAt === undefined) return false;
  return (one.joinedAt - other.joinedAt || one.sequence - other.sequence) < 0;
}

function* compare(earlier: QueuedMessage, later: QueuedMessage): Iterable<Disorder> {
  const { key, sequence, runs, deadLetteredAt = Infinity, unorderedFrom = Infinity } = later;
  const startedAt = Math.min(...runs.map((run) => run.startedAt));
  const turnAt = Math.min(startedAt, deadLetteredAt);
  if (turnAt >= unorderedFrom) return;
  const event = `message ${sequence} of key ${key} ${turnAt === startedAt ? 'started' : 'was dead-lettered'} at ${turnAt}`;
  if (turnAt < finishedAt(earlier))
    yield { check: 'predecessors', what: `${event}, before message ${earlier.sequence} was finished` };
  for (const run of earlier.runs) {
    if (run.mayHaveLapsed || (run.endedAt ?? Infinity) <= startedAt) continue;
    const what = `${event}, but message ${earlier.sequence} ran from ${run.startedAt} to ${run.endedAt}`;
    yield { check: run.startedAt > startedAt ? 'order' : 'overlap', what };
  }
}

/** Returns the breaches of the order among the messages that a group must process. */
export function* findDisorder(messages: Iterable<QueuedMessage>): Iterable<Disorder> {
  const byKey = new Map<string, QueuedMessage[]>();
  for (const message of [...messages].sort((a, b) => a.sequence - b.sequence)) {
    if (message.key === '') continue;
    const others = byKey.get(message.key) ?? [];
    for (const other of others) {
      if (precedes(other, message)) yield* compare(other, message);
      else if (precedes(message, other)) yield* compare(message, other);
    }
    others.push(message);
    byKey.set(message.key, others);
  }
}
