import { Timer, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Peer } from '../../peers/peer.js';
import { Consumer } from '../../protocol/consumer.js';
import type { QueueMessages } from '../../protocol/queue-messages.js';
import type { Queues } from '../../queues/index.js';
import type { Store } from '../../queues/storage/store.js';
import { isNode } from '../node-credentials.js';
import { sendAgain } from './remote-publishers.js';
import type { RemoteQueues } from './remote-queues.js';
import type { HomeStore } from './replica.js';

const MOVED = 'the queues have moved to another node';

/** Starts and stops the AMQP broker of a node whose queues come and go. */
export interface MovingBroker {
  /** Starts the broker on the queues that have just been opened. */
  openLocal(): Promise<void>;
  /** Closes the connections of the local broker gracefully. */
  shutDownLocal?(): Promise<void>;
  /** Disconnects all clients at once, and resolves when the broker has stopped. */
  closeLocal(): Promise<void>;
  /** Disconnects the clients that are forwarded to the previous home. */
  homeMoved(): void;
}

/** The parts of a dispatcher that change when it becomes the home of the replicated queues, or ceases to be. */
export interface QueuesHost {
  readonly core: Core;
  readonly peers: ReadonlyMap<number, Peer>;
  readonly queueMessages: QueueMessages;
  /** Returns the `drain` timeout, in ms. */
  drain(): number;
  /** Whether the dispatcher has everything that it needs to serve the queues. */
  canServe(): boolean;
  broker(): MovingBroker | undefined;
  /** Creates a queue engine, which is not in use yet. */
  createQueues(store: Store | undefined): Queues;
  /** Opens a queue engine's store. */
  openQueues(queues: Queues): Promise<void>;
  /** Makes the dispatcher use a queue engine, with the configured queues that belong on this node. */
  useQueues(queues: Queues): void;
  /** Starts delivery and expiry, once the queues are configured and the broker is open. */
  startQueues(queues: Queues): Promise<void>;
}

/** The replicated queues during one node's time as their home. */
export class HostedQueues {
  private readonly queues: Queues;
  private isServing = false;
  private closing: Promise<void> | undefined = undefined;

  /** @param onServing Routes requests for the queues to this node, or away from it. */
  constructor(
    private readonly host: QueuesHost,
    readonly store: HomeStore,
    private readonly remote: RemoteQueues,
    private readonly onServing: (isServing: boolean) => void,
  ) {
    this.queues = host.createQueues(store);
  }

  /** @throws TrunklineError if the store or the configured queues cannot be opened. Call `close` afterwards. */
  async open(): Promise<void> {
    const { host, queues } = this;
    await host.openQueues(queues);
    if (this.closing !== undefined) {
      queues.discard(MOVED);
      return;
    }
    this.isServing = true;
    this.onServing(true);
    host.useQueues(queues);
    const opening = host.broker()?.openLocal();
    this.remote.homeMovedHere(host.queueMessages);
    await opening;
    if (this.isServing) await host.startQueues(queues);
  }

  private stopServing(): void {
    if (!this.isServing) return;
    this.isServing = false;
    this.onServing(false);
    this.host.useQueues(this.host.createQueues(undefined));
  }

  /**
   * Stores all changes and closes the queues. Clients of this node keep their
   * sessions, and continue at the next home.
   * @param timeout Time to wait for the last commits, in ms.
   * @param lastWrites The queues stay open until it resolves.
   */
  async handOver(timeout: number, lastWrites: () => Promise<void>): Promise<void> {
    const { host, queues, store } = this;
    const { core, queueMessages } = host;
    core.deliveriesPaused = true;
    await lastWrites();
    const closing = host.broker()?.shutDownLocal?.();
    if (closing !== undefined) await closing;
    this.stopServing();
    const limit = new Timer({
      onTimer: () =>
        store.abandon(
          new TrunklineError('STORE_FAILED', 'the last commits did not finish in time: the log or the disk is slow'),
        ),
    });
    core.context.timers.start(limit, timeout);
    if (this.closing === undefined) await queues.committer.settled();
    await this.close((peer) => !isNode(peer) && !queueMessages.blocked.has(peer));
    core.context.timers.stop(limit);
    core.deliveriesPaused = false;
  }

  /**
   * Disconnects the clients of the queues at once, so that they resend their unconfirmed messages to the next home, and
   * then closes the queues.
   * @param mayStay Selects the clients that have nothing to resend, and can therefore keep their sessions.
   */
  close(mayStay: (peer: Peer) => boolean = () => false): Promise<void> {
    const { peers, queueMessages } = this.host;
    if (this.closing !== undefined) return this.closing;
    this.stopServing();
    for (const peer of [...peers.values()]) {
      queueMessages.returnPost(peer);
      const consumers = [...peer.consumers.values()].filter((consumer) => consumer instanceof Consumer);
      if (!queueMessages.forgetPublisher(peer) && consumers.length === 0) continue;
      if (!mayStay(peer) || consumers.some(({ accepted }) => !accepted))
        peer.session.close('SESSION_LOST', MOVED, true);
      else {
        for (const consumer of consumers) {
          consumer.leave(false);
          sendAgain(peer, consumer, consumer.request);
        }
      }
    }
    this.closing = this.closeQueues();
    return this.closing;
  }

  private async closeQueues(): Promise<void> {
    await this.host.broker()?.closeLocal();
    await this.queues.close();
    this.queues.discard(MOVED);
  }
}
