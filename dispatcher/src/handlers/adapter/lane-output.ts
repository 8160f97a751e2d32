import type { Recipients } from './held-messages.js';
import type { HostLane } from './host.js';
import type { LazyMessage } from './lane-message.js';

const NOTHING = new Uint8Array(0);

/** Passes messages and gaps to the subscribers in order. Until `flush`, it joins adjacent messages and adjacent gaps. */
export class LaneOutput {
  private buffer: Uint8Array = NOTHING;
  private start = 0;
  private end = 0;
  private count = 0;
  /** Whether a gap follows the collected messages. */
  private hasLoss = false;

  constructor(private readonly lane: HostLane) {}

  add({ buffer, start, end }: LazyMessage, to: Recipients): void {
    if (to !== undefined) {
      this.flush();
      for (const member of to) {
        if (this.lane.has(member)) member.send(buffer, start, end, 1);
        // The recipient may have reconnected as another member.
        else this.lose();
      }
      return;
    }
    if (buffer !== this.buffer || start !== this.end || this.hasLoss) {
      this.flush();
      this.buffer = buffer;
      this.start = start;
    }
    this.end = end;
    this.count++;
  }

  lose(): void {
    this.hasLoss = true;
  }

  flush(): void {
    const { buffer, start, end, count, hasLoss, lane } = this;
    this.buffer = NOTHING;
    this.count = 0;
    this.hasLoss = false;
    if (count > 0) for (const member of lane.members) member.send(buffer, start, end, count);
    if (hasLoss) lane.reportLoss();
  }
}
