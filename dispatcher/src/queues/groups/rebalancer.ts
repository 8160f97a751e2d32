import { Timer } from '@trunkline/proto/internal';
import type { Group } from './group.js';
import type { Member } from './member.js';
import { restEnd } from './member-choice.js';
import { isLastAttempt } from './retry-bypass.js';

/** Time for which a prefetched message must wait beside an idle consumer before it is moved, in ms. */
const PATIENCE = 50;

/**
 * Moves prefetched messages from a busy consumer to an idle one. The busy consumer is asked to hand them back, because
 * only it knows which messages it has started. Fast consumers empty their buffers within `PATIENCE` and are never asked.
 */
export class Rebalancer {
  private readonly timer = new Timer({ onTimer: () => this.review() });
  /** The busy consumer, and the number of its last delivery when the timer started. */
  private busy: Member | undefined = undefined;
  private mark = 0;

  constructor(private readonly group: Group) {}

  /** Called after each delivery round. */
  watch(): void {
    if (this.timer.active) return;
    this.busy = this.findBusy();
    if (this.busy === undefined) return;
    this.mark = this.busy.inFlight.lastNumber;
    this.group.queue.timers.start(this.timer, PATIENCE);
  }

  private review(): void {
    const busy = this.findBusy();
    if (busy !== undefined && busy === this.busy && busy.inFlight.firstBufferedNumber <= this.mark)
      busy.askToHandBack();
    this.watch();
  }

  /** Returns the consumer with the most prefetched messages that an idle consumer could take over. */
  private findBusy(): Member | undefined {
    const { members, paused } = this.group;
    if (paused) return undefined;
    const idle = members.filter(isIdle);
    if (idle.length === 0) return undefined;
    let busy: Member | undefined;
    for (const member of members) {
      if (member.inFlight.bufferedCount <= (busy?.inFlight.bufferedCount ?? 0) || member.isHandingBack) continue;
      if (idle.some((other) => this.mayTakeOver(other, member))) busy = member;
    }
    return busy;
  }

  /** Whether the group would give the idle consumer a message, instead of returning all of them to the busy one. */
  private mayTakeOver(idle: Member, busy: Member): boolean {
    const { states, queue } = this.group;
    if (!idle.covers(busy) || idle.port.maxMessage < busy.port.maxMessage) return false;
    if (idle.health.trouble <= busy.health.trouble) return true;
    if (idle.health.isFailing && idle.inFlight.size > 0) return false;
    const now = queue.clock.now();
    const end = restEnd(idle, now);
    if (now < end) {
      this.group.arm(end);
      return false;
    }
    for (const { first, last } of busy.inFlight.bufferedRanges) {
      for (let sequence = first; sequence <= last; sequence++) {
        if (!isLastAttempt(this.group, states.countOf(sequence))) return true;
      }
    }
    return false;
  }

  close(): void {
    this.group.queue.timers.stop(this.timer);
  }
}

const isIdle = ({ inFlight, window, port, isIsolating }: Member): boolean =>
  inFlight.hasFreeHandler && inFlight.size < window && port.room > 0 && !isIsolating;
