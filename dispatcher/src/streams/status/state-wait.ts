// Keeps a value or rows from an earlier run from counting as live (PROTOCOL.md §31.3). The start of a handler shows
// nothing about them, so the wait lasts until `Completeness` has the current state.
import type { Upstream } from '../../providers/upstream.js';
import { isReadAsCall } from '../answers/call-rules.js';
import type { Joining } from '../delivery/joining.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { retainsState } from './continuity.js';
import { waitingReason } from './overdue-state.js';
import { announceTo, STATE_CHANGED, updateStatus } from './stream-status.js';

/** Whether `"loadWait": "0s"` declares that handlers have no state to send. */
export const sendsOnlyChanges = ({ definition }: Stream): boolean => definition.loadWait === 0;

/** Whether every run sends the state that the stream retains. */
export function expectsState(stream: Stream): boolean {
  if (!retainsState(stream) || isReadAsCall(stream) || stream.completeness!.relaysChanges) return false;
  const servedBy = stream.firstUpstream?.servedBy;
  if (servedBy === 'table') return true;
  // A feed of events may be quiet for long. Unlike a handler, it reports the gap of a new run itself.
  return !sendsOnlyChanges(stream) && (servedBy === 'handler' || !stream.kind.retainsEvents(stream));
}

/** Whether a working provider serves the stream, which is stale only until that provider has sent its state. */
export const onlyAwaitsState = (stream: Stream): boolean =>
  stream.status === 'stale' && stream.completeness?.wait?.isForAll === true && stream.reason === waitingReason(stream);

/** The readers that may hold an earlier state. The object exists until the current state has been delivered. */
export class StateWait {
  /** Whether the stream itself has had an earlier state, which makes it stale for all readers. */
  isForAll = false;
  /** Whether the stream is stale because of this wait. */
  isCause = false;
  /** The subscribers that hold a state which this stream has never had, as after a restart of the dispatcher. */
  private members: WeakSet<StreamMember> | undefined = undefined;

  constructor(private readonly stream: Stream) {}

  get hasMembers(): boolean {
    return this.members !== undefined;
  }

  add(member: StreamMember): void {
    this.members ??= new WeakSet();
    this.members.add(member);
  }

  has(member: StreamMember): boolean {
    return this.members?.has(member) === true;
  }

  /** Reports a new reason, or the end of the wait. */
  announce(): void {
    const { stream, members } = this;
    if (stream.status !== 'live') updateStatus(stream, STATE_CHANGED);
    else if (members !== undefined) announceTo(stream, (member) => members.has(member));
  }
}

/**
 * Begins the wait for the state of a new upstream subscription or run, before the stream's status changes. One working
 * provider keeps a merged stream live.
 */
export function awaitState(stream: Stream, upstream: Upstream): void {
  const { completeness, service, status } = stream;
  if (status === 'pending' || !expectsState(stream) || !(completeness!.wasComplete || stream.hasBegun)) return;
  // No owner will send a pushed value that is lost, and its holders have their own wait.
  if (service.definition.push && hasNoValue(stream)) return;
  const isAdded = stream.upstreams.some((other) => other !== upstream && other.state === 'live');
  if (!(isAdded && service.sendHandler.joins)) completeness!.ensureWait().isForAll = true;
}

/** Makes a live stream stale if its state has yet to come from a provider that has only been asked. */
export function awaitAnswer(stream: Stream, upstream: Upstream): void {
  if (stream.status !== 'live' || stream.hasLiveUpstream || !expectsState(stream)) return;
  stream.completeness!.invalidate();
  awaitState(stream, upstream);
  updateStatus(stream, STATE_CHANGED);
}

/** Makes a stream stale for all readers until its value has been sent again. */
export function outdateValue(stream: Stream): void {
  stream.completeness!.ensureWait().isForAll = true;
  updateStatus(stream, STATE_CHANGED);
}

/** Keeps a request waiting that is moved to a subscription of its own. */
export function inheritWait(member: StreamMember, from: StreamMember): void {
  const { completeness, state } = member.lane.stream;
  for (const members of [completeness?.wait, state.missedValue]) if (members?.has(from)) members.add(member);
}

/** Whether a subscriber continues an earlier subscription. Another cluster node waits for the state itself. */
export function isReturning({ member, start, resumption }: Joining): boolean {
  if (start.epoch.length === 0 || resumption.kind === 'duplicate') return false;
  return member.lane.stream.cluster?.nodes.includes(member) !== true;
}

/** Whether a subscriber may hold an earlier state. Its position cannot tell, because it moves with each epoch or owner. */
export const mayHoldState = (joining: Joining): boolean =>
  isReturning(joining) && (joining.start.empty !== true || joining.member.lane.stream.isTable);

/** Whether the stream has no value to pass on. `messagesIn` also counts gaps, so a retained state is the better evidence. */
export const hasNoValue = ({ messagesIn, history }: Stream): boolean =>
  history?.isState === true ? !history.hasValues && !history.isIncomplete : messagesIn === 0;

/** Makes the subscribers stale that hold a value which the stream has dropped. */
export function awaitNextValue(stream: Stream): void {
  const wait = stream.completeness!.ensureWait();
  for (const { members } of stream.allLanes())
    for (const member of members) if (member.answered && !stream.cluster?.nodes.includes(member)) wait.add(member);
  wait.isForAll = false;
  wait.announce();
}
