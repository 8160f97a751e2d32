import { readU32 } from '@trunkline/proto/internal';
import { FilterIndex } from '../../filters/index.js';
import { MessageInput } from '../../filters/message-input.js';
import type { Replaced } from '../retained/history.js';
import type { RetainingStream } from '../retained/retaining-stream.js';
import { isTombstone, tombstoneFor } from '../retained/tombstones.js';
import { announceLaneGap, NOWHERE } from './announcements.js';
import type { SpecialLane } from './lane.js';
import { passes, type Visibility } from './visible-keys.js';

const input = new MessageInput();

/** Returns the lanes whose filters match the response at offset `at`. */
function matching(index: FilterIndex<SpecialLane>, buffer: Uint8Array | undefined, at = 0): Set<SpecialLane> {
  const lanes = new Set<SpecialLane>();
  if (buffer !== undefined && input.begin(buffer, at)) index.match(input, (lane) => lanes.add(lane));
  input.finish();
  return lanes;
}

/** Returns those of the lanes whose filters do not match the response, which is parsed once. */
function failing(lanes: ReadonlySet<SpecialLane>, buffer: Uint8Array, at: number): SpecialLane[] {
  const isReadable = input.begin(buffer, at);
  const failed = [...lanes].filter(({ options }) => !isReadable || !options.filter!.matches(input));
  input.finish();
  return failed;
}

/** Returns the key of a response, or undefined if its metadata is invalid, in which case it matches no filter. */
function keyAt(buffer: Uint8Array, at: number): string | undefined {
  const key = input.begin(buffer, at) ? input.key : undefined;
  input.finish();
  return key;
}

/**
 * Removes keys from the tables of a stream's filtered subscribers: when a tombstone deletes a value that they have
 * received, and with the option `removals`, when a new value fails their filter (PROTOCOL.md §28.2).
 */
export class KeyRemovals {
  /** The lanes whose filters read more than the key. */
  private readonly lanes = new Set<SpecialLane>();
  /** The lanes with the option `removals`. */
  private readonly watchers = new Set<SpecialLane>();
  private readonly watcherIndex = new FilterIndex<SpecialLane>();

  constructor(
    private readonly stream: RetainingStream,
    /** All filtered lanes of the stream. */
    private readonly index: FilterIndex<SpecialLane>,
    /** Delivers consecutive responses other than tombstones to the lanes whose filters they pass. */
    private readonly filter: (buffer: Uint8Array, start: number, end: number) => void,
  ) {}

  get size(): number {
    return this.lanes.size;
  }

  add(lane: SpecialLane): void {
    this.lanes.add(lane);
    if (!lane.keys!.removals) return;
    this.watchers.add(lane);
    this.watcherIndex.add(lane.options.filter!, lane);
  }

  remove(lane: SpecialLane): void {
    this.lanes.delete(lane);
    if (this.watchers.delete(lane)) this.watcherIndex.remove(lane.options.filter!, lane);
  }

  /** Delivers consecutive responses. The batch is split only at responses that remove a key. */
  deliver(buffer: Uint8Array, start: number, end: number, replaced: Replaced | undefined): void {
    let from = start;
    for (let at = start, index = 0; at < end; at += readU32(buffer, at), index++) {
      const isRemoval = isTombstone(buffer, at);
      if (!isRemoval && this.watchers.size === 0) continue;
      const key = keyAt(buffer, at);
      if (key === undefined) continue;
      const previous = replaced?.[index];
      const leaving = isRemoval ? [] : this.leaving(key, buffer, at, previous);
      if (!isRemoval && leaving.length === 0) continue;
      if (from < at) this.filter(buffer, from, at);
      from = isRemoval ? at + readU32(buffer, at) : at;
      if (isRemoval) this.delete(key, buffer, at, previous);
      for (const lane of leaving) send(lane, key, tombstoneFor(buffer, at));
    }
    if (from < end) this.filter(buffer, from, end);
  }

  /** Whether the retained responses tell which lanes have shown a key. */
  private knows(previous: Uint8Array | undefined): boolean {
    return previous !== undefined || (this.stream.isTable && !this.stream.history!.isIncomplete);
  }

  /** Returns the lanes with the option `removals` whose filters a new value leaves. */
  private leaving(key: string, buffer: Uint8Array, at: number, previous: Uint8Array | undefined): SpecialLane[] {
    if (previous !== undefined)
      return isTombstone(previous) ? [] : failing(matching(this.watcherIndex, previous), buffer, at);
    if (this.knows(previous)) return [];
    const staying = matching(this.watcherIndex, buffer, at);
    const leaving: SpecialLane[] = [];
    for (const lane of this.watchers) {
      if (staying.has(lane)) lane.keys!.show(key);
      else if (this.visibility(lane, key) === 'shown') leaving.push(lane);
      else this.warnIfUnsure(lane, key);
    }
    return leaving;
  }

  private delete(key: string, buffer: Uint8Array, at: number, previous: Uint8Array | undefined): void {
    const matches = matching(this.index, buffer, at);
    const shown = matching(this.index, previous === undefined || isTombstone(previous) ? undefined : previous);
    const isKnown = this.knows(previous);
    for (const lane of new Set([...matches, ...shown, ...(isKnown ? [] : this.lanes)])) {
      const { keys } = lane;
      if (keys?.isActive !== true) {
        if (matches.has(lane)) lane.deliverCopy(buffer, at, at + readU32(buffer, at), 1);
        continue;
      }
      const visibility = shown.has(lane) ? 'shown' : previous === undefined ? this.visibility(lane, key) : 'hidden';
      const message = keys.tombstone(buffer, at, visibility, matches.has(lane));
      if (message !== undefined) send(lane, key, message);
      else if (!isKnown) this.warnIfUnsure(lane, key);
    }
  }

  /** Looks a key up in the lane's own list. */
  private visibility(lane: SpecialLane, key: string): Visibility {
    const keys = lane.keys!;
    if (keys.isBehind && !keys.has(key)) {
      keys.isBehind = false;
      this.stream.responseSource?.visit(0, (message) => {
        const shown = isTombstone(message) || !passes(lane.options.filter, message) ? undefined : keyAt(message, 0);
        if (shown !== undefined && !keys.has(shown)) keys.show(shown);
      });
    }
    return keys.isShown(key) ? 'shown' : 'unknown';
  }

  /** Reports a gap to subscribers that may hold a key whose value the dispatcher has forgotten. */
  private warnIfUnsure(lane: SpecialLane, key: string): void {
    const keys = lane.keys!;
    // The list of a table's lane does not record that a removed key was shown again.
    const isSure = !this.stream.isTable && (keys.has(key) || !keys.isLossy);
    // A disconnected subscriber misses the gap, and must not rely on the list when it resumes.
    if (this.stream.isTable) keys.reset();
    if (isSure || keys.hasWarned) return;
    keys.hasWarned = true;
    announceLaneGap(lane, { ...NOWHERE, reason: 'history' });
  }
}

function send(lane: SpecialLane, key: string, message: Uint8Array): void {
  lane.keys!.remove(key);
  lane.deliverCopy(message, 0, message.length, 1);
}
