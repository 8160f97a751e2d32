import type { NatsConnection } from './connection.js';

const INTERVAL_MS = 1000;
/** Number of consecutive failed checks after which the data connection moves to another server. */
const MAX_FAILURES = 3;
const NOTHING = new Uint8Array(0);

/**
 * Moves a node's data connection to another NATS server if its lease connection cannot reach it. The two connections
 * can be on different sides of a partition, and the node would then remain a member that no other node can reach.
 */
export class PartitionCheck {
  private failures = 0;
  private hasFailed = false;
  private readonly timer = setInterval(() => this.check(), INTERVAL_MS);

  constructor(
    private readonly leases: NatsConnection,
    private readonly data: NatsConnection,
  ) {
    data.receive('check', () => {});
    leases.receive('unreachable', () => {
      this.hasFailed = true;
    });
  }

  private check(): void {
    const { leases, data } = this;
    this.failures = this.hasFailed ? this.failures + 1 : 0;
    this.hasFailed = false;
    if (this.failures >= MAX_FAILURES) {
      this.failures = 0;
      data.changeServer('this NATS server is partitioned from the lease store');
    } else if (data.client !== undefined) {
      leases.publish(leases.subjectOf(leases.node, 'check'), NOTHING, leases.subjectOf(leases.node, 'unreachable'));
    }
  }

  close(): void {
    clearInterval(this.timer);
  }
}
