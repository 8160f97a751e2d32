// A custom return handler can fail after it has delivered everything, and a gap would then fail a complete call. These
// subclasses track what such a handler still owes each subscriber, at no cost to other lanes.
import { OFFSET, readU32, readU53 } from '@trunkline/proto/internal';
import { ADAPTED } from '../../handlers/adapter/host.js';
import type { ReturnHandler } from '../../handlers/handlers.js';
import { returnHandlers } from '../../handlers/return/index.js';
import { reportHandlerLoss } from './handler-failures.js';
import { type Lane, SpecialLane } from './lane.js';
import { StreamMember } from './member.js';

class TrackedMember extends StreamMember {
  /** Number of responses that the handler has received, but not sent to this subscriber in order. */
  private unsent = 0;
  /** Responses up to this sequence number do not count, so a repeated one cannot make up for a lost one. */
  private sentUpTo: number | undefined = undefined;

  get isComplete(): boolean {
    return this.unsent === 0;
  }

  expect(first: number, count: number): void {
    this.sentUpTo ??= first - 1;
    this.unsent += count;
  }

  override send(buffer: Uint8Array, start: number, end: number, count: number): void {
    super.send(buffer, start, end, count);
    if (this.sentUpTo === undefined) return;
    for (let at = start, left = count; at < end && left > 0; at += readU32(buffer, at), left--) {
      const sequence = readU53(buffer, at + OFFSET.sequence);
      if (sequence <= this.sentUpTo) continue;
      this.sentUpTo = sequence;
      this.unsent--;
    }
  }

  override follow(former: TrackedMember): void {
    super.follow(former);
    this.unsent = former.unsent;
    this.sentUpTo = former.sentUpTo;
  }
}

class TrackedLane extends SpecialLane {
  protected override callHandler(buffer: Uint8Array, start: number, end: number, count: number): void {
    const first = readU53(buffer, start + OFFSET.sequence);
    for (const member of this.members as TrackedMember[]) member.expect(first, count);
    super.callHandler(buffer, start, end, count);
  }

  override reportLoss(): void {
    const incomplete = (this.members as TrackedMember[]).filter((member) => !member.isComplete);
    if (incomplete.length > 0) reportHandlerLoss(this, incomplete);
  }
}

const builtIn = Object.values(returnHandlers);

/** Calls bypass the handlers from `returnHandler`, so those need no tracking either. */
export function laneClass(handler: ReturnHandler | undefined): typeof SpecialLane {
  return handler === undefined || builtIn.includes(handler) || ADAPTED in handler ? SpecialLane : TrackedLane;
}

export function memberClass(lane: Lane, usual = StreamMember): typeof StreamMember {
  return lane instanceof TrackedLane ? TrackedMember : usual;
}
