import { NO_SERVICE, OFFSET, payload, readU32, singleMessage, Type } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { describeNode } from '../../routing/queue-homes.js';
import { type NodeSession, NodeType } from '../rpc/node-session.js';
import type { QueuedRun } from '../rpc/send-queue.js';

/**
 * Maximum number of (queue, publisher) pairs that one session may forward to one other node. A session that exceeds the
 * limit is closed.
 */
const MAX_PUBLISHERS = 65_536;

interface RemotePublisher {
  readonly code: number;
  readonly line: number;
  /**
   * Forwarding state of the publisher. In `missed`, some messages may not have reached the node that stores the queue.
   * In `asked`, the publisher has been asked to resend them. In these two states, new messages are dropped to preserve
   * ordering.
   */
  state: 'passing' | 'missed' | 'asked';
  /** Whether the publisher has been notified that the node that stores the queue is unavailable. */
  notified: boolean;
  /** The name of the queue that the home has been told since the publisher was last `passing`. */
  name: string | undefined;
}

/** Returns the message that precedes publishes, with this node's name for the queue, so that the home can verify it. */
export const nameRun = (code: number, name: string): QueuedRun => ({
  bytes: singleMessage({ type: NodeType.QUEUE, code }, new TextEncoder().encode(name)),
  count: 1,
});

/**
 * Forwards one session's published messages to the node that stores the queue. Messages are not buffered while that
 * node is unavailable: buffering would use up the session's credit, and publishers resend unconfirmed messages anyway.
 */
export class RemotePublishers {
  private readonly publishers = new Map<string, RemotePublisher>();
  /** Number of messages that the client has published, including those that were dropped or sent again. */
  published = 0;

  constructor(
    private readonly peer: Peer,
    private readonly home: Pick<NodeSession, 'node' | 'isUnavailable' | 'send'>,
    /** Called before the first messages to a queue, and whenever the home may not know its current name. */
    private readonly onName: (code: number, name: string) => void,
    private readonly nameOf: (code: number) => string,
  ) {}

  /** @param bytes Consecutive messages from one publisher to one queue. */
  publish(bytes: Uint8Array, count: number): void {
    const { session } = this.peer;
    const publisher = this.find(readU32(bytes, OFFSET.code), readU32(bytes, OFFSET.line));
    this.published += count;
    const done = () => session.consume(bytes.length);
    if (this.home.isUnavailable) this.miss(publisher);
    if (publisher.state === 'passing') this.forward(publisher, { bytes, count, done });
    else done();
    if (this.publishers.size > MAX_PUBLISHERS) {
      session.close('LIMIT_EXCEEDED', `the session publishes to more than ${MAX_PUBLISHERS} queues`, true);
    }
  }

  private forward(publisher: RemotePublisher, run: QueuedRun): void {
    const name = this.nameOf(publisher.code);
    if (name !== publisher.name) this.onName(publisher.code, name);
    publisher.name = name;
    this.home.send(run);
  }

  private find(code: number, line: number): RemotePublisher {
    let publisher = this.publishers.get(`${code} ${line}`);
    if (publisher === undefined) {
      publisher = { code, line, state: 'passing', notified: false, name: undefined };
      this.publishers.set(`${code} ${line}`, publisher);
    }
    return publisher;
  }

  private miss(publisher: RemotePublisher): void {
    if (publisher.state === 'passing') publisher.state = 'missed';
    const { session } = this.peer;
    if (publisher.notified || !session.peerHas('again')) return;
    publisher.notified = true;
    this.notify(publisher, 'DISCONNECTED');
  }

  private notify({ code }: RemotePublisher, cause: 'DISCONNECTED' | 'SHUTTING_DOWN'): void {
    const notice = { ranges: [code, code], code: cause, message: unavailableMessage(this.home.node, code) };
    this.peer.session.send({ type: Type.NOTICE, code: NO_SERVICE }, payload.notice.encode(notice));
  }

  /** Tells an HTTP post that its messages wait for the end of a planned handover. */
  onHomeAwaited(): void {
    for (const publisher of this.publishers.values()) this.notify(publisher, 'SHUTTING_DOWN');
  }

  onHomeUnavailable(): void {
    for (const publisher of this.publishers.values()) this.miss(publisher);
  }

  onHomeAvailable(): void {
    for (const publisher of this.publishers.values()) {
      publisher.notified = false;
      if (publisher.state !== 'missed') continue;
      publisher.state = 'asked';
      sendAgain(this.peer, publisher, 0);
    }
  }

  /** Asks all publishers to resend their unconfirmed messages. */
  askAll(): void {
    this.interrupt();
    this.onHomeAvailable();
  }

  /** Drops further messages until the next session with the home is open, and the publishers resend theirs. */
  interrupt(): void {
    for (const publisher of this.publishers.values()) if (publisher.state === 'passing') publisher.state = 'missed';
  }

  /** Whether a publisher has been asked to resend its messages, and has not confirmed that yet. */
  isAsked(code: number, line: number): boolean {
    return this.publishers.get(`${code} ${line}`)?.state === 'asked';
  }

  /**
   * Resumes forwarding a publisher's messages after the publisher has confirmed the request to resend (AGAIN). The
   * publisher then resends all its unconfirmed messages.
   */
  again(code: number, line: number): void {
    const publisher = this.publishers.get(`${code} ${line}`);
    if (publisher?.state !== 'asked') return;
    publisher.state = 'passing';
    publisher.name = undefined;
  }
}

export const unavailableMessage = (node: string, code: number): string =>
  `${describeNode(node)}, which stores queue ${code}, is unavailable`;

/**
 * Sends AGAIN, which makes a consumer resubscribe or a publisher resend. Disconnects clients that do not support AGAIN.
 * @param request The consumer's request ID, or 0 for a publisher.
 */
export function sendAgain({ session }: Peer, { code, line }: { code: number; line: number }, request: number): void {
  if (session.peerHas('again')) session.send({ type: Type.AGAIN, code, line }, payload.again.encode({ request }));
  else session.close('SESSION_LOST', `lost the session with the home node of queue ${code}`, true);
}
