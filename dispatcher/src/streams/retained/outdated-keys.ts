import { Flag, joinBytes, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Upstream } from '../../providers/upstream.js';
import { relaysOf, sendToRelay } from '../delivery/announcements.js';
import type { Joining } from '../delivery/joining.js';
import { reportUnknownGap } from '../status/continuity.js';
import type { Stream } from '../stream.js';
import { tombstone } from './tombstones.js';

/** Maximum number of responses in a batch that the dispatcher creates. */
const MAX_BATCH = 1000;
/** A handler may send further keys after its marker, so outdated keys stay until none has come for this long, in ms. */
export const SETTLED_AFTER = 200;
const MARKER = { type: Type.RESPONSE, flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END };

/** For each provider of a merged stream, the stream's last loss at the time of its marker. */
const markedAfter = new WeakMap<Upstream, number>();

/**
 * Deletes the retained keys that a restarted provider did not send again (PROTOCOL.md §18.5). The deletion waits until
 * the provider has reported its initial state as complete and no more keys have arrived for a while.
 */
export class OutdatedKeys implements TimerOwner {
  private readonly timer = new Timer(this);
  private restartedAt = 0;
  private left = 0;
  private delay = 0;

  constructor(private readonly stream: Stream) {}

  /** Starts the wait. `count` is the number of keys that the provider has not sent again so far. */
  wait(count: number, delay: number): void {
    this.delay = delay;
    this.restartedAt = this.stream.history!.restartedAt;
    this.left = count;
    this.stream.core.context.timers.start(this.timer, delay);
  }

  get isWaiting(): boolean {
    return this.timer.active;
  }

  stop(): void {
    this.stream.core.context.timers.stop(this.timer);
  }

  onTimer(): void {
    const { stream } = this;
    // After another failover, the next provider has yet to send its initial state.
    if (stream.history?.restartedAt === this.restartedAt) {
      const keys = outdatedKeys(stream);
      if (!stream.served) stream.completeness?.invalidate();
      else if (keys.length < this.left) this.wait(keys.length, this.delay);
      else deleteOutdated(stream, keys);
    }
    stream.completeness?.review();
  }
}

/**
 * Called when the provider has sent its complete initial state. Retained keys that it did not send again are then
 * deleted, unless several providers serve the stream at once.
 * @param delay Time to wait for further keys, in ms.
 */
export function initialStateLoaded(stream: Stream, upstream: Upstream, delay = 0): void {
  if (stream.service.sendHandler.joins && markMerged(stream, upstream)) return;
  const keys = outdatedKeys(stream);
  if (keys.length === 0 || delay === 0) deleteOutdated(stream, keys);
  else stream.ensureCompleteness().ensureOutdatedKeys().wait(keys.length, delay);
}

/**
 * Notes the marker of one provider of a merged stream, and returns whether it has others. Without a table here, a relay's
 * table is completed only by a marker, which is true once every provider has sent one since the last loss.
 */
function markMerged(stream: Stream, upstream: Upstream): boolean {
  const { upstreams, continuity } = stream;
  markedAfter.set(upstream, continuity.lostUpTo);
  if (upstreams.length <= 1) return false;
  if (!stream.isTable && upstreams.every((each) => markedAfter.get(each) === continuity.lostUpTo)) passMarker(stream);
  return true;
}

/** Like `initialStateLoaded`, but without the wait, because the stream is about to end. */
export function lastStateLoaded(stream: Stream): void {
  const keys = outdatedKeys(stream);
  if (stream.completeness?.isDeletingKeys) stream.completeness.ensureOutdatedKeys().stop();
  if (keys.length > 0) deleteOutdated(stream, keys);
}

const outdatedKeys = ({ history, cluster }: Stream): string[] =>
  history?.keysUpTo(history.restartedAt).concat(cluster?.inheritedKeys() ?? []) ?? [];

/** Deletes the outdated keys, and notifies other dispatchers that the provider's initial state is complete. */
function deleteOutdated(stream: Stream, keys: readonly string[]): void {
  const { history, cluster } = stream;
  if (stream.continuity.hasUnconfirmedKeys) {
    stream.ensureContinuity().hasUnconfirmedKeys = false;
    reportEvictedKeys(stream);
  }
  if (stream.isNumberedElsewhere) discardKeys(stream, history?.restartedAt ?? 0);
  else {
    deleteKeys(stream, keys);
    history?.markComplete(history.restartedAt);
    // Other nodes may have keys from before this node became the owner. If keys were evicted here, the others keep
    // theirs, because some of them may be current.
    if (stream.isTable && !history!.isIncomplete) cluster?.keysForgotten(history!.restartedAt);
  }
  passMarker(stream);
}

function passMarker(stream: Stream): void {
  if (lacksRemovals(stream)) return;
  if (!stream.isTable) stream.ensureContinuity().markedAt = stream.sequence;
  for (const relay of relaysOf(stream)) sendToRelay(relay, MARKER);
}

/**
 * Sends the marker again to a relay that has all responses but may have missed it, because it takes no sequence number.
 * A table reports its completeness with LOAD instead.
 */
export function repeatMarker({ member, resumption: { kind, after }, isPartial }: Joining): void {
  const hasAll = !isPartial && (kind === 'resumed' || kind === 'fresh');
  if (member.isRelay && hasAll && after <= member.lane.stream.continuity.markedAt) sendToRelay(member, MARKER);
}

/** A key that was evicted gets no tombstone if a new run omits it, so subscribers that still hold one need a gap. */
export function reportEvictedKeys(stream: Stream): void {
  if (stream.isTable && stream.history!.isIncomplete) reportUnknownGap(stream);
}

/**
 * Whether values can leave the filter of this relay's role without a tombstone. A table at another dispatcher then
 * cannot be kept complete.
 */
export function lacksRemovals({ upstreams }: Stream): boolean {
  return upstreams.some((upstream) => upstream.provider.relay?.lacksRemovals(upstream));
}

/** Sends tombstones as if the provider had sent them. */
export function deleteKeys(stream: Stream, keys: readonly string[]): void {
  const { code, line, generation } = stream;
  inject(
    stream,
    keys.map((key) => tombstone(key, { code, line, generation })),
  );
}

/** Numbers, retains and delivers responses that this dispatcher has created. */
export function inject(stream: Stream, responses: readonly Uint8Array[]): void {
  for (let index = 0; index < responses.length; index += MAX_BATCH) {
    const part = responses.slice(index, index + MAX_BATCH);
    const batch = joinBytes(part);
    stream.receive(batch, 0, batch.length, part.length);
  }
}

/**
 * Deletes the retained keys up to a sequence number on a node that does not own the stream. Such a node cannot number
 * tombstones, so its subscribers receive a gap.
 */
export function discardKeys(stream: Stream, upTo: number): void {
  const keys = stream.history?.forgetKeys(upTo) ?? [];
  if (keys.length > 0) reportUnknownGap(stream);
  stream.service.owner.recordRemovals(stream, keys);
  stream.history?.markComplete(upTo);
}
