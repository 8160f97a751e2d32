import { Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { SpecialLanes } from './special-lanes.js';

/**
 * Delay after a response before subscribers are sent their resume position, in ms. One POSITION message covers all
 * responses in that time.
 */
const PAUSE = 100;
/**
 * Delay added between rounds of POSITION messages for each subscriber notified, in ms. This limits a stream to 5,000
 * POSITION messages per second.
 */
const PAUSE_EACH = 0.2;
/** Delay before retrying subscribers that could not be sent their position, in ms. */
const RETRY = 1000;

/**
 * Sends POSITION messages, which tell subscribers where to resume after a reconnect (PROTOCOL.md §18.4). A subscriber
 * with a filter, a group or delayed responses cannot derive its position from the sequence numbers that it receives.
 */
export class Positions implements TimerOwner {
  private readonly timer = new Timer(this);
  /** Number of subscribers that were sent their resume position in the previous round of POSITION messages. */
  private notified = 0;

  constructor(private readonly lanes: SpecialLanes) {}

  /** Whether a round of POSITION messages is already scheduled. */
  get due(): boolean {
    return this.timer.active;
  }

  start(): void {
    const { timers } = this.lanes.stream.core.context;
    timers.start(this.timer, PAUSE + this.notified * PAUSE_EACH);
  }

  stop(): void {
    this.lanes.stream.core.context.timers.stop(this.timer);
  }

  onTimer(): void {
    const { stream } = this.lanes;
    let open = false;
    this.notified = 0;
    for (const lane of this.lanes.all()) {
      const { line, members } = lane;
      const position = lane.findPosition();
      if (position < stream.sequence) open = true;
      if (position === lane.notedPosition) continue;
      let all = true;
      this.notified += members.length;
      for (const member of members) {
        if (!member.notifyPosition({ type: Type.POSITION, code: stream.code, line, sequence: position })) all = false;
      }
      if (all) lane.notedPosition = position;
      else open = true;
    }
    if (open) stream.core.context.timers.start(this.timer, RETRY);
  }
}
