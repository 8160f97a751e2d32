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

/** Maximum time for which a due message waits for earlier scheduled ones, in ms. */
const MAX_WAIT = 1000;

/** A message with the bounds of the time at which it joins its key. They are equal unless a fact is unknown. */
interface Joining extends QueuedMessage {
  readonly earliest: number;
  readonly latest: number;
}

/** A scheduled message joins with the last earlier one that joins within `MAX_WAIT` of its due time. */
function joiningOf(message: QueuedMessage, earlier: readonly Joining[]): Joining {
  const { joinedAt, isScheduled } = message;
  if (joinedAt === undefined) return { ...message, earliest: -Infinity, latest: Infinity };
  const limit = joinedAt + MAX_WAIT;
  let [earliest, latest] = [joinedAt, joinedAt];
  for (const other of isScheduled ? earlier : []) {
    if (!other.isScheduled || other.earliest > limit) continue;
    latest = Math.max(latest, Math.min(other.latest, limit));
    // A message that never ran may have been deleted before the group read it.
    const wasListed = other.runs.length > 0 && other.unorderedFrom === undefined;
    if (wasListed && other.latest <= limit) earliest = Math.max(earliest, other.earliest);
  }
  return { ...message, earliest, latest };
}

/** A message that is not scheduled joins its key when it is stored. */
function precedes(one: Joining, other: Joining): boolean {
  if (!one.isScheduled && !other.isScheduled) return one.sequence < other.sequence;
  return (one.latest - other.earliest || one.sequence - other.sequence) < 0;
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
  const byKey = new Map<string, Joining[]>();
  for (const queued of [...messages].sort((a, b) => a.sequence - b.sequence)) {
    if (queued.key === '') continue;
    const others = byKey.get(queued.key) ?? [];
    const message = joiningOf(queued, others);
    for (const other of others) {
      if (precedes(other, message)) yield* compare(other, message);
      else if (precedes(message, other)) yield* compare(message, other);
    }
    others.push(message);
    byKey.set(message.key, others);
  }
}
