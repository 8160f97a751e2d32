import { aborted, keyBytes, type Log, onAbort, paramsKey, payload } from '@trunkline/proto';
import type { RequestFields } from '../options.js';
import type { WindowShare } from '../window-share.js';
import type { GapEvent, Subscription, SubscriptionInput, SubscriptionOwner } from './subscription.js';
import type { RequestBatch } from './unanswered.js';

/** No position in the stream is known. */
const NOWHERE = -1;
/** Late responses that are remembered between two positions. Beyond that some may come twice after a lost session. */
const MAX_AHEAD = 10_000;
const HISTORY_LOST: GapEvent = Object.freeze({ count: 0, first: 0, last: 0, reason: 'history lost' });

/** What is so of an entry: bits of one number, as a program may have a million entries. */
const Is = { OVER: 1, LATE: 2, RESUMING: 4, GAP_DUE: 8, NODE_BEHIND: 16 } as const;

/** The table that an entry belongs to. */
export interface EntryOwner {
  readonly log: Log;
  /** `notify`: the dispatcher does not know yet that it ended (rule 8). */
  remove(entry: SubscriptionEntry, notify: boolean): void;
}

/** A lane as this session knows it. Equal subscriptions of one session may share it; nearly always there is one. */
export class Line {
  /** Number of the last response, where the dispatcher counts them (PROTOCOL.md §18.4); 0: unknown. */
  count = 0;
  only: SubscriptionEntry | undefined = undefined;
  /** More than one. Replaced when one leaves, appended to when one joins, so that a walk over it goes on undisturbed. */
  private many: SubscriptionEntry[] | undefined = undefined;

  constructor(
    readonly id: number,
    first: SubscriptionEntry,
    /** Whose snapshot is under way; an ACCEPTED is directly followed by its snapshot. */
    public joining: SubscriptionEntry | undefined,
  ) {
    this.only = first;
  }

  get entries(): readonly SubscriptionEntry[] {
    return this.many ?? (this.only === undefined ? [] : [this.only]);
  }

  get empty(): boolean {
    return this.many === undefined && this.only === undefined;
  }

  /** Counts responses that a GAP told of. Those of a snapshot have no numbers. */
  missed({ count, first, last }: payload.Gap): void {
    const joined = this.joining?.joined ?? 0;
    if (this.count === 0 || last <= joined) return;
    this.count = first > joined ? this.count + count : 0;
  }

  add(entry: SubscriptionEntry): void {
    if (this.many === undefined) this.many = [...this.entries, entry];
    else this.many.push(entry);
    this.only = undefined;
  }

  remove(entry: SubscriptionEntry): void {
    if (this.joining === entry) this.joining = undefined;
    if (this.only === entry) this.only = undefined;
    if (this.many === undefined) return;
    this.many = this.many.filter((other) => other !== entry);
    if (this.many.length > 1) return;
    this.only = this.many[0];
    this.many = undefined;
  }
}

/** One subscription on the wire. */
export class SubscriptionEntry implements SubscriptionOwner {
  line: Line | undefined = undefined;
  private is = 0;
  /** The history that `resume` belongs to, one character a byte. */
  epoch = '';
  /** Up to here everything was received that is for this entry. */
  resume = NOWHERE;
  /** What came up to here is older than the subscription. */
  private since = 0;
  /** Where responses may be late: what was received behind `resume`. */
  private ahead: Set<number> | undefined = undefined;
  /** Number of the last response of its line when the session was lost; 0: unknown. */
  private count = 0;
  /** Last sequence of the stream when it was joined. */
  joined = 0;
  /** How many kept responses came since then. */
  keptCount = 0;
  /** What its handlers hold of the session's window; made when they first hold something. */
  share: WindowShare | undefined = undefined;

  /** Takes the listener for an abort away again; most have none. */
  private unlisten: (() => void) | undefined = undefined;
  private inside: SubscriptionInput | undefined = undefined;

  readonly code: number;
  readonly params: Uint8Array | string;
  readonly terms: payload.Terms;
  private readonly from: payload.Start;

  constructor(
    private readonly table: EntryOwner,
    readonly request: number,
    { code, params, terms, start }: RequestFields,
    /** Until the request is answered for the first time. */
    public unanswered: RequestBatch | undefined,
  ) {
    this.code = code;
    this.params = params;
    this.terms = terms;
    this.from = start;
  }

  get log(): Log {
    return this.table.log;
  }

  get over(): boolean {
    return (this.is & Is.OVER) !== 0;
  }

  /** Responses may come behind newer ones: only the dispatcher knows up to where nothing is missing. */
  private get late(): boolean {
    return (this.is & Is.LATE) !== 0;
  }

  /** The last REQUEST said where the entry stands. */
  private get resuming(): boolean {
    return (this.is & Is.RESUMING) !== 0;
  }

  /** History was lost, and the user is not notified yet: a GAP from the dispatcher may say how much. */
  get gapDue(): boolean {
    return (this.is & Is.GAP_DUE) !== 0;
  }

  /**
   * Live responses up to here are not for this entry: they were sent to the line before it joined. What was delayed when the
   * session before was lost still comes.
   */
  private get floor(): number {
    return this.resuming && this.late && (this.is & Is.NODE_BEHIND) === 0 ? 0 : this.joined;
  }

  private set(bit: number, on: boolean): void {
    this.is = on ? this.is | bit : this.is & ~bit;
  }

  end(): void {
    this.set(Is.OVER, true);
  }

  /** A GAP told what it lacks. */
  gapNotified(): void {
    this.set(Is.GAP_DUE, false);
  }

  /** @param signal ends it */
  attach(input: SubscriptionInput, signal: AbortSignal | undefined): void {
    this.inside = input;
    if (signal === undefined) return;
    this.unlisten = onAbort(signal, () => input.dropped(aborted(signal), true));
  }

  get input(): SubscriptionInput {
    return this.inside!;
  }

  get subscription(): Subscription {
    return this.input.subscription;
  }

  leave(): void {
    this.table.remove(this, true);
  }

  ended(): void {
    // Messages that arrived before the end may still wait for the handler, so the signal counts until they are delivered.
    this.unlisten?.();
    this.unlisten = undefined;
  }

  /**
   * Rule 9: goes on where it was. Who wants live responses only gets no others, and is told what it missed. `exact`: the
   * dispatcher understands positions.
   */
  start(exact: boolean): payload.Start {
    const { from: start, resume: sequence, count } = this;
    const { LIVE, AFTER } = payload.StartFrom;
    const again = sequence !== NOWHERE && (start.from !== LIVE || exact);
    this.set(Is.RESUMING, again || start.from === AFTER);
    return again ? { from: start.from === LIVE ? LIVE : AFTER, sequence, epoch: keyBytes(this.epoch), count } : start;
  }

  /** Its session is gone. */
  detach(): void {
    this.count = this.line?.count ?? this.count;
    this.line = undefined;
    this.share = undefined;
  }

  /** The request was accepted. Returns whether history was lost of which no GAP tells. */
  begin({ epoch, late, snapshot, resumed }: payload.KeyedAccepted): boolean {
    const another = this.epoch !== '' && this.epoch !== epoch;
    // Neither the old history nor the new one is known to have had a response.
    const empty = this.resume !== NOWHERE && !this.hasBegun && this.joined === 0;
    if (another) {
      this.ahead = undefined;
      this.resume = NOWHERE;
    }
    let known = true;
    if (this.resume === NOWHERE) {
      const { from, sequence, epoch: named } = this.from;
      known = named.length === 0 || paramsKey(named) === epoch;
      const goesOn = from === payload.StartFrom.AFTER && known;
      this.resume = goesOn ? sequence : 0;
      this.since = goesOn ? sequence : this.joined;
    }
    // another node of a cluster may be behind the one before: what it still gets was received already
    const isBehind = this.resuming && !another && this.resume > this.joined;
    this.set(Is.NODE_BEHIND, isBehind);
    if (isBehind) this.joined = this.resume;
    if (!snapshot) this.resume = this.joined;
    this.epoch = epoch;
    this.set(Is.LATE, late);
    this.set(Is.GAP_DUE, !empty && (another || (this.resuming && !resumed)));
    return this.gapDue && (another || !known);
  }

  /** Takes a live response. Returns false if the entry has had it, or it is not for it. */
  take(sequence: number): boolean {
    if (sequence <= this.floor) return false;
    if (!this.late) {
      if (sequence > this.resume) this.resume = sequence;
      return true;
    }
    return this.takeAhead(sequence);
  }

  /** Takes a kept response, likewise. They come in the order of their sequences. */
  takeKept(sequence: number): boolean {
    this.since = Math.min(this.since, sequence);
    if (this.late && this.resuming && !this.takeAhead(sequence)) return false;
    if (!this.late || !this.resuming) this.moveTo(sequence);
    this.keptCount++;
    return true;
  }

  private takeAhead(sequence: number): boolean {
    this.ahead ??= new Set();
    if (this.ahead.has(sequence)) return false;
    if (this.ahead.size < MAX_AHEAD) this.ahead.add(sequence);
    return true;
  }

  /** All that is kept has come. What was delayed when the session before was lost may still follow. */
  complete(): void {
    if (!this.late || !this.resuming) this.moveTo(this.joined);
  }

  /** Whether its history is known to have had a response. */
  private get hasBegun(): boolean {
    return this.resume > 0 || this.ahead !== undefined;
  }

  /** Nothing is missing up to `sequence`, or it was reported. */
  moveTo(sequence: number): void {
    if (sequence <= this.resume) return;
    this.resume = sequence;
    if (this.ahead === undefined) return;
    for (const each of this.ahead) if (each <= sequence) this.ahead.delete(each);
    if (this.ahead.size === 0) this.ahead = undefined;
  }

  /** A GAP of its line. Returns what of it this entry has to report, if anything. */
  concerned(gap: payload.Gap): GapEvent | undefined {
    const { count, first, last, reason, request } = gap;
    if (request !== 0 && request !== this.request) return undefined;
    if (last === 0) return { count, first, last, reason };
    if (reason === 'history') return this.lacks(gap);
    // Some of it may concern others of the line: those who were there before, or whose snapshot it was.
    if (this.late) return last > this.floor ? { count, first, last, reason } : undefined;
    const from = Math.max(first, this.resume + 1);
    return from > last ? undefined : { count: Math.min(count, last - from + 1), first: from, last, reason };
  }

  /** The history lacks responses since its last session. */
  private lacks({ count, first, last, reason }: payload.Gap): GapEvent | undefined {
    const from = Math.max(first, this.since + 1);
    let had = 0;
    for (const each of this.ahead ?? []) if (each >= from && each <= last) had++;
    this.moveTo(last);
    if (had > last - from) return undefined;
    // Where only a part is younger than the subscription it can be counted if it is all of them.
    const whole = count === last - first + 1;
    return { count: from === first ? count : whole ? last - from + 1 : 0, first: from, last, reason };
  }

  reportGap(): void {
    if (!this.gapDue) return;
    this.gapNotified();
    if (!this.over) this.input.gap(HISTORY_LOST);
  }
}
