import type { NatsConnection as NatsClient } from '@nats-io/transport-node';
import type { NatsConnection } from './connection.js';

/** Intervals between pings to other nodes, in ms. `PING_ABSENT` applies while any node is disconnected from NATS. */
const PING = 250;
const PING_ABSENT = 100;
const NOTHING = new Uint8Array(0);

/** Finds out which nodes are connected to NATS. The server replies with "no responders" for a node that is not. */
export class Presence {
  /** The nodes that hold a lease. */
  readonly nodes = new Set<string>();
  /** Time of the last ping from any node, including this one. */
  heardAt = Number.NEGATIVE_INFINITY;
  private hasAbsent = false;
  private timer: NodeJS.Timeout | undefined = undefined;
  private readonly members: string;
  private isAnnounced = false;

  constructor(
    private readonly connection: NatsConnection,
    onAbsent: (node: string) => void,
  ) {
    this.members = `trunkline.${connection.cluster}.members`;
    // The subscription itself is the answer to a ping.
    connection.receive('ping', () => {
      this.heardAt = performance.now();
    });
    connection.receive('absent', (node) => {
      this.hasAbsent = true;
      if (this.nodes.has(node)) onAbsent(node);
    });
  }

  start(): void {
    const { connection, hasAbsent } = this;
    this.hasAbsent = false;
    for (const node of this.nodes) {
      if (node === connection.node) continue;
      const reply = connection.subjectOf(connection.node, `absent.${node}`);
      connection.publish(connection.subjectOf(node, 'ping'), NOTHING, reply);
    }
    connection.publish(connection.subjectOf(connection.node, 'ping'), NOTHING);
    this.timer = setTimeout(() => this.start(), hasAbsent ? PING_ABSENT : PING);
  }

  stop(): void {
    clearTimeout(this.timer);
  }

  /** Starts answering `hasMembers` requests. Called once this node has held a lease. */
  announce(): void {
    if (this.isAnnounced) return;
    this.isAnnounced = true;
    this.connection.subscribe(this.members, (message) => void message.respond());
  }

  /**
   * Whether another node that has held a lease may be connected to NATS. A new process asks this when it finds the
   * bucket empty, because the bucket may have been deleted under a running cluster.
   */
  async hasMembers(client: NatsClient, timeout: number): Promise<boolean> {
    if (this.isAnnounced) return false;
    const { RequestError } = await import('@nats-io/transport-node');
    return client.request(this.members, NOTHING, { timeout }).then(
      () => true,
      (error: unknown) => !(error instanceof RequestError && error.isNoResponders()),
    );
  }
}
