import type { Client } from '@trunkline/subscriber/core';

const POLL_MS = 2000;

/** Polls the backlog of a consumer group every two seconds, for the progress line. */
export class WaitingCount {
  /** Number of waiting messages. Undefined until the first response, or if the backlog is unavailable. */
  count: number | undefined;
  private timer: NodeJS.Timeout | undefined;
  private stopped = false;

  constructor(
    private readonly client: Client,
    private readonly code: number,
    /** Name of the consumer group. Undefined for a consumer without a group. */
    private readonly group: string | undefined,
    /** Returns the sequence number of the last message received. */
    private readonly position: () => number,
  ) {
    void this.poll();
  }

  stop(): void {
    this.stopped = true;
    clearTimeout(this.timer);
  }

  private async poll(): Promise<void> {
    try {
      const queues = await this.client.queues.list();
      const queue = queues.find(({ code }) => code === this.code);
      const group = queue?.groups.find(({ name }) => name === this.group);
      this.count = group?.waiting ?? (queue && Math.max(0, queue.last - this.position()));
    } catch {
      // If polling fails, show no message count in the progress line. Print no error, because the consumer already
      // reports connection errors.
      this.count = undefined;
    }
    if (!this.stopped) this.timer = setTimeout(() => void this.poll(), POLL_MS);
  }
}
