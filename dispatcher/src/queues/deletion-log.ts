import { type Log, Timer, type Timers } from '@trunkline/proto/internal';
import type { QueueDeclaration } from './declaration.js';

/** Delay of the first line, so that it counts a whole burst, in ms. */
const FIRST_DELAY = 100;
/** Minimum time between two lines for the same queue, group and cause, in ms. */
const INTERVAL = 10_000;
/** Maximum number of combinations of queue, group and cause. Further deletions are summed by cause alone. */
const MAX_TALLIES = 1000;

interface Tally {
  readonly fields: object;
  readonly timer: Timer;
  /** Deletions that no line has reported yet. */
  messages: number;
  lastReason: string | undefined;
}

/** Logs the unprocessed messages that are deleted without a dead letter. The rate limit delays counts, but loses none. */
export class DeletionLog {
  private readonly tallies = new Map<string, Tally>();
  private isClosed = false;

  constructor(
    private readonly log: Log,
    private readonly timers: Timers,
  ) {}

  /**
   * @param cause A fixed text, because the number of causes bounds the memory.
   * @param reason A consumer's own text. Each line shows the latest.
   */
  add(queue: QueueDeclaration | undefined, messages: number, cause: string, group?: string, reason?: string): void {
    if (messages <= 0) return;
    const key = queue === undefined ? cause : `${queue.code}\n${queue.name}\n${group ?? ''}\n${cause}`;
    const known = this.tallies.get(key);
    if (known !== undefined) {
      known.messages += messages;
      known.lastReason = reason;
    } else if (queue !== undefined && this.tallies.size >= MAX_TALLIES) this.add(undefined, messages, cause);
    else {
      const place = queue && { queue: queue.name, code: queue.code, vhost: queue.amqp?.vhost, group };
      const timer = new Timer({ onTimer: () => this.report(key) });
      this.tallies.set(key, { fields: { ...place, cause }, timer, messages, lastReason: reason });
      if (this.isClosed) this.close();
      else this.timers.start(timer, FIRST_DELAY);
    }
  }

  private report(key: string): void {
    const tally = this.tallies.get(key)!;
    if (tally.messages === 0) this.tallies.delete(key);
    else this.timers.start(tally.timer, INTERVAL);
    this.write(tally);
  }

  private write(tally: Tally): void {
    const { fields, messages, lastReason } = tally;
    if (messages === 0) return;
    tally.messages = 0;
    const line = { ...fields, messages, ...(lastReason !== undefined && { lastReason }) };
    this.log.warn(line, 'deleted unprocessed messages without a dead letter');
  }

  /** Writes the pending counts. Later deletions are logged at once. */
  close(): void {
    this.isClosed = true;
    for (const tally of this.tallies.values()) {
      this.timers.stop(tally.timer);
      this.write(tally);
    }
    this.tallies.clear();
  }
}
