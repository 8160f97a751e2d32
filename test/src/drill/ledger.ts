// The only connection between the workloads, the events and the promises.

/** A numbered and timestamped message. The numbers of each series start at 1, unless it spans runs. */
export interface Stamp {
  readonly series: string;
  readonly n: number;
  readonly time: number;
}

export interface ReaderRules {
  /** The age up to which the manual lets a view be `live`. */
  readonly freshMs?: number;
  /** How much later a slow reader may get its messages. */
  readonly lateMs?: number;
  /** Whether a message replaces the previous one, so that a status is enough to report an interruption. */
  readonly isValue?: boolean;
  /** A view that becomes `live` again must get a message within this time, which is shorter than the start of a run. */
  readonly confirmedMs?: number;
  /** Whether silence is normal, so that the view ages only while a `posted` message has not arrived. */
  readonly isPushed?: boolean;
  /** Whether the delivery mode skips messages. */
  readonly skips?: boolean;
  /** Whether several connections feed the reader, so that their messages have no common order. */
  readonly isShared?: boolean;
  /** Whether the reader must get its series from the start, or else a gap. */
  readonly startsAtFirst?: boolean;
  /** Whether a message that was in flight at a disconnect comes after later ones, as in a queue. */
  readonly redelivers?: boolean;
  /** Whether the numbers continue across the runs of handlers, so that a ring can hold a hole. */
  readonly spansRuns?: boolean;
  /** The interval of a series whose reader reloads at a gap, so that the gap must follow the last message of its hole. */
  readonly tickMs?: number;
}

export interface Budget {
  readonly limit: number;
  readonly periodMs: number;
}

/** A warning or critical row of a problem list, with the areas of the services that it names. */
export interface Problem {
  readonly kind: string;
  readonly text: string;
  readonly areas: readonly string[];
}

/** Something that a process has seen. `id` names the reader, operation, message, subscription or account. */
export type Fact = { readonly workload: string; readonly id: string } & (
  | ({ readonly type: 'opened' } & ReaderRules)
  | { readonly type: 'status'; readonly state: string; readonly reason: string }
  | ({ readonly type: 'received' } & Stamp)
  | { readonly type: 'closed' | 'began' | 'processed' | 'unsubscribed' | 'started' | 'exited' | 'filled' }
  // A call that may fail is sent.
  | { readonly type: 'called' }
  // A failed job has been found among the dead letters.
  | { readonly type: 'kept' }
  | { readonly type: 'gap'; readonly reason: string }
  // A reader does not ask for its next message for this long.
  | { readonly type: 'busy'; readonly ms: number }
  // A post has been accepted, or has failed and may be delivered nevertheless.
  | { readonly type: 'posted' | 'unconfirmed'; readonly n: number }
  // A machine gets the signal to stop, or has completed its start.
  | { readonly type: 'stopping' | 'ready' }
  | { readonly type: 'ended'; readonly error?: string; readonly code?: unknown }
  // An attempt of a command has started a handler, or has failed with a retryable error.
  | { readonly type: 'executed' }
  | { readonly type: 'declined'; readonly error: string }
  // A job of an ordered queue is published or started. `n` rises with each job of its key.
  | { readonly type: 'enqueued' | 'running'; readonly key: string; readonly n: number }
  // The dispatcher has accepted the outcome of a run that ended at `endedAt`, so the run had kept its timeout and session.
  | { readonly type: 'settled'; readonly key: string; readonly n: number; readonly endedAt: number }
  // A user is about to be added to a team.
  | { readonly type: 'admitted' }
  // `invalidate` has returned for a removal.
  | { readonly type: 'removed'; readonly isConfirmed: boolean }
  // A row or an event of a team has reached a user.
  | { readonly type: 'shown'; readonly what: string; readonly writtenAt: number }
  // A user's request for a team has succeeded, or has failed with FORBIDDEN.
  | { readonly type: 'granted' | 'refused'; readonly what: string; readonly askedAt: number }
  // A dispatcher has been stopped by a signal, or is about to continue.
  | { readonly type: 'frozen' | 'thawed' }
  | { readonly type: 'sampled'; readonly time: number; readonly freshMs: number }
  | { readonly type: 'confirmed'; readonly dueMs: number }
  | { readonly type: 'subscribed'; readonly request: string }
  | ({ readonly type: 'spent'; readonly amount: number } & Budget)
  | { readonly type: 'paused'; readonly ms: number }
  | {
      readonly type: 'listed';
      readonly askedAt: number;
      readonly hasClients: boolean;
      readonly problems: readonly Problem[];
    }
  // The load on a node's link begins to exceed its capacity, or returns to normal.
  | { readonly type: 'overloaded' | 'relieved' }
  | { readonly type: 'event'; readonly isGraceful: boolean }
  // The event's last step is done, and the recovery begins.
  | { readonly type: 'finished' }
);

export type Entry = Fact & { readonly at: number; readonly process: string };
export type EntryOf<Type extends Fact['type']> = Entry & { readonly type: Type };

/** A message is at risk from an event that begins this long after it was due. */
const IN_FLIGHT_MS = 1000;

export function append<Key, Value>(lists: Map<Key, Value[]>, key: Key, value: Value): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

export class Ledger {
  private readonly byType = new Map<string, Entry[]>();
  private readonly bySubject = new Map<string, Entry[]>();
  private readonly histories = new Map<Entry, readonly Entry[]>();
  /** The time of the newest entry. */
  now = 0;

  add(entry: Entry): void {
    const subject = `${entry.workload} ${entry.id}`;
    append(this.byType, entry.type, entry);
    append(this.bySubject, subject, entry);
    this.histories.set(entry, this.bySubject.get(subject)!);
    this.now = Math.max(this.now, entry.at);
  }

  all<Type extends Fact['type']>(type: Type): readonly EntryOf<Type>[] {
    return (this.byType.get(type) ?? []) as EntryOf<Type>[];
  }

  /** Returns all entries about the same subject, oldest first. */
  history(entry: Entry): readonly Entry[] {
    return this.histories.get(entry)!;
  }

  last<Type extends Fact['type']>(type: Type, about: Entry): EntryOf<Type> | undefined {
    return this.history(about).findLast((entry): entry is EntryOf<Type> => entry.type === type);
  }

  /** Returns the length of a period without the time in which the clients' process did not run. */
  elapsed(from: number, to = this.now): number {
    const overlap = ({ at, ms }: EntryOf<'paused'>) => Math.max(0, Math.min(at, to) - Math.max(at - ms, from));
    return this.all('paused').reduce((rest, pause) => rest - overlap(pause), to - from);
  }

  /** Returns the event that was under way at a time, or from which the system was recovering. */
  eventAt(time: number): EntryOf<'event'> {
    return this.all('event').findLast(({ at }) => at <= time) ?? this.all('event')[0]!;
  }

  /** Returns a time within the event that a confirmed message has met. */
  dueTime({ at, dueMs }: EntryOf<'confirmed'>): number {
    return at + dueMs + IN_FLIGHT_MS;
  }

  /** The subscriptions that the providers and the upstream are serving. */
  get subscriptions(): EntryOf<'subscribed'>[] {
    const exits = new Map(this.all('exited').map(({ process, at }) => [process, at]));
    return this.all('subscribed').filter(
      (entry) => entry.at > (exits.get(entry.process) ?? 0) && this.last('unsubscribed', entry) === undefined,
    );
  }
}
