import { Flag, messageKey, OFFSET, payload, readU53, sameBytes, singleMessage, Type } from '@trunkline/proto';
import { readInput } from '../filters/message-input.js';
import type { KeptSnapshot } from '../peers/outbox/kept-snapshot.js';
import type { Missed } from '../peers/outbox/recipient.js';
import type { History } from './history.js';
import type { HistoryReader } from './history-reader.js';
import type { Lane, SpecialLane } from './lane.js';
import type { StreamMember } from './member.js';
import type { Stream } from './stream.js';

/**
 * Sends ACCEPTED for one request, and lets it read the history that it asked for (rule 9). The history is that of this
 * moment, and what comes from now on waits behind it, so no response is lost or repeated between the two.
 */
export function sendSnapshot(stream: Stream, member: StreamMember, request: number, start: payload.Start): void {
  const { lane, tally, takesPositions: exact } = member;
  const { code, generation, sequence, epoch } = stream;
  const live = start.from === payload.StartFrom.LIVE;
  const shared = isShared(member);
  const history = live || shared ? undefined : stream.history;
  // a request without an epoch means the current history
  const known = start.epoch.length === 0 ? !live : sameBytes(start.epoch, epoch);
  const resuming = known && (start.from === payload.StartFrom.AFTER || (live && exact));
  const after = resuming ? start.sequence : 0;
  // the last response that a resuming subscriber cannot get: the newest one, or the newest one that the history dropped
  const last = history === undefined ? sequence : history.dropped;
  let lost = resuming && last > after ? last - after - (history?.countKept(after, last) ?? 0) : 0;
  if (lost > 0 && exact) lost = countLost(member, start, history, shared, lost);
  if (lost > 0 && stream.service.placement?.history.isOtherTerm(after, last)) lost = UNKNOWN;
  const resumed = resuming && lost === 0;

  if (tally !== undefined && tally.joinedAt < 0) tally.joinedAt = lane.delaysResponses ? sequence : 0;
  const status = stream.status === 'stale' ? 'stale' : 'live';
  const snapshot = history !== undefined;
  const late = exact && lane.late;
  const count = exact && tally !== undefined ? tally.count : 0;
  const accepted = payload.writeAccepted({ request, epoch, snapshot, resumed, status, late, count });
  member.sendAnswer({ type: Type.ACCEPTED, code, line: lane.line, generation, sequence }, accepted);
  const named = exact ? request : 0;
  if (lost > 0) {
    sendHistoryGap(member, { count: lost === UNKNOWN ? 0 : lost, first: after + 1, last, request: named });
    if (lost !== UNKNOWN) {
      stream.service.totals.forgotten += lost - member.peer.takeUntold(member, lost);
      member.peer.lose(member, lost);
    }
  } else if (!resuming && history?.isOutgrown) {
    sendHistoryGap(member, { ...NOWHERE, request: named });
  }
  if (history === undefined) return;
  // with a count it was in the lane before, and may have had newer ones than the position says
  const newest = resuming && lane.replaces && (start.count ?? 0) > 0 ? newestOf(lane, history, after) : undefined;
  member.sendSnapshot(new StreamSnapshot(member, history.read(after, after > 0), request, late, newest));
}

/** Something was lost, and nobody knows how much. */
const UNKNOWN = Number.POSITIVE_INFINITY;
/** A loss of which nobody knows how much it is and where: keys had to make way for others. */
const NOWHERE = { count: 0, first: 0, last: 0 };

function sendHistoryGap(member: StreamMember, gap: Omit<payload.Gap, 'reason'>): void {
  const bytes = payload.gap.encode({ ...gap, reason: 'history' });
  member.sendAnswer({ type: Type.GAP, code: member.code, line: member.lane.line }, { bytes, length: bytes.length });
}

/**
 * How many responses a subscriber has missed that it cannot get any more. Some of those after its position were not for it: a
 * filter, the others of its group or a newer response of the same key took them.
 */
function countLost(
  { lane, tally }: StreamMember,
  { sequence: after, count = 0 }: payload.Start,
  history: History | undefined,
  shared: boolean,
  lost: number,
): number {
  const replaces = history?.keep.mode === 'lastPerKey';
  if (tally === undefined) return replaces ? UNKNOWN : lost;
  const missed = tally.since(count);
  // the others of its group got nearly all of it
  if (missed === undefined) return shared ? 0 : UNKNOWN;
  if (history === undefined || missed === 0) return missed;
  if (replaces || lane.delaysResponses) return UNKNOWN;
  let kept = 0;
  history.visit(after, (message) => {
    if (isFor(lane, message)) kept++;
  });
  return Math.max(0, missed - kept);
}

/**
 * Whether each response goes to one member of the lane only, and there are others. Then the member gets no history.
 * Members whose session ended may not have left yet, and do not count.
 */
function isShared(member: StreamMember): boolean {
  const { lane } = member;
  if (!lane.isGroup) return false;
  if ((lane as SpecialLane).share !== undefined) return true;
  return lane.members.some((other) => other !== member && other.peer.session.state === 'open');
}

function isFor({ options: { filter } }: Lane, message: Uint8Array): boolean {
  if (filter === undefined) return true;
  const input = readInput(message, 0);
  return input !== undefined && filter.matches(input);
}

/** Sequences of the responses behind `after` that no newer one of the same key replaces. */
function newestOf(lane: Lane, history: History, after: number): ReadonlySet<number> | undefined {
  if (history.keep.mode === 'lastPerKey') return undefined;
  const newest = new Map<string, number>();
  history.visit(after, (message) => {
    if (isFor(lane, message)) newest.set(messageKey(message, 0), readU53(message, OFFSET.sequence));
  });
  return new Set(newest.values());
}

/** What one request gets of the history. */
export class StreamSnapshot implements KeptSnapshot {
  line: number;
  /** SNAPSHOT_END has the generation and the sequence that ACCEPTED had. */
  private readonly generation: number;
  private readonly sequence: number;
  private readonly position: number;
  private missed: Missed | undefined = undefined;
  private readonly wanted = (message: Uint8Array) =>
    this.only === undefined ? isFor(this.member.lane, message) : this.only.has(readU53(message, OFFSET.sequence));

  constructor(
    private member: StreamMember,
    private readonly reader: HistoryReader,
    readonly request: number,
    /** Whether the subscriber is notified where it stands, as older responses may still come. */
    private readonly late: boolean,
    /** Sequences of the responses that it gets. Without it: what passes the filter. */
    private readonly only?: ReadonlySet<number>,
  ) {
    const { lane } = member;
    this.line = lane.line;
    this.generation = lane.stream.generation;
    this.sequence = lane.stream.sequence;
    this.position = late ? lane.findPosition() : 0;
  }

  /** The request has left its equals: it gets the rest as another member, on another line. */
  goOnAs(member: StreamMember): this {
    this.member = member;
    this.line = member.lane.line;
    return this;
  }

  get isOver(): boolean {
    return this.reader.isOver;
  }

  look(): Uint8Array | undefined {
    return this.reader.look(this.wanted);
  }

  advance(bytes: number): void {
    this.member.countSent(1, bytes);
    this.reader.advance();
  }

  miss(message: Uint8Array): void {
    const sequence = readU53(message, OFFSET.sequence);
    this.member.miss(1);
    this.missed ??= { count: 0, first: sequence, last: sequence };
    this.missed.count++;
    this.missed.last = sequence;
  }

  takeGap(): Uint8Array | undefined {
    const { missed, member } = this;
    if (missed === undefined) return undefined;
    this.missed = undefined;
    member.untold -= missed.count;
    return this.gap({ ...missed, reason: 'overflow' });
  }

  /** A GAP that does not concern others on the line. */
  private gap(gap: Omit<payload.Gap, 'request'>): Uint8Array {
    const { line, member } = this;
    const request = member.takesPositions ? this.request : 0;
    return singleMessage({ type: Type.GAP, code: member.code, line }, payload.gap.encode({ ...gap, request }));
  }

  end(): readonly Uint8Array[] {
    const { line, generation, sequence, member, reader } = this;
    const { code } = member;
    const header = { code, line, generation, sequence };
    const gap = this.takeGap();
    const messages: Uint8Array[] = gap === undefined ? [] : [gap];
    if (reader.isIncomplete) messages.push(this.gap({ ...NOWHERE, reason: 'history' }));
    messages.push(singleMessage({ type: Type.RESPONSE, ...header, flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END }));
    if (this.late) messages.push(singleMessage({ type: Type.POSITION, ...header, sequence: this.position }));
    return messages;
  }

  hold(): void {
    this.reader.hold();
  }

  close(): void {
    this.reader.close();
  }
}
