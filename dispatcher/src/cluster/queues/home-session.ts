import {
  knownCode,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  type TrunklineError,
  Type,
  writeU32,
} from '@trunkline/proto';
import type { Peer } from '../../peers/peer.js';
import { POST_RETURNED, type QueueMessages } from '../../protocol/queue-messages.js';
import { type NodeNetwork, NodeSession, type NodeSessionEvents } from '../rpc/node-session.js';
import { SendQueue } from '../rpc/send-queue.js';
import type { PinnedPosts } from './pinned-posts.js';
import type { PostSessions } from './post-sessions.js';
import { DRAIN_CALL, RemoteConsumer } from './remote-consumer.js';
import { RemotePublishers, sendAgain, unavailableMessage } from './remote-publishers.js';

/** Minimum receive window of a session, in bytes. */
const MIN_WINDOW = 1024;

/** Lets HTTP posts outlast a planned handover of their home. */
export interface Handovers extends Pick<QueueMessages, 'returnPost'> {
  /** Whether the home has announced its absence. */
  isPlanned(home: string): boolean;
}

/** What all proxies of a node share. */
export interface Proxying {
  readonly network: NodeNetwork;
  readonly handovers: Handovers;
  readonly posts: PostSessions;
  readonly pinned: PinnedPosts;
}

/**
 * Proxies one client to the node that stores the client's queues (the home node). The session uses the client's
 * instance ID, so the home node recognizes a client that reconnects through any node. Each proxy has its own flow
 * control, so a slow client does not block other clients.
 */
export class HomeSession implements NodeSessionEvents {
  readonly publishers: RemotePublishers;
  readonly home: NodeSession;
  /**
   * Consumers of remote queues, keyed by the request ID used at the node that stores the queue. `lines` holds the same
   * consumers, keyed by the ID in that node's message headers.
   */
  private readonly consumers = new Map<number, RemoteConsumer>();
  private readonly lines = new Map<number, RemoteConsumer>();
  /** Deliveries that are waiting for credit from the client. */
  private readonly waiting = new SendQueue();
  /** Bytes received from the node that stores the queues, for which flow-control credit has not been returned yet. */
  private owed = 0;
  private paused = false;
  /** Number of the messages of an HTTP post that the home has stored or refused. */
  private answered = 0;

  constructor(
    private readonly peer: Peer,
    node: string,
    private readonly proxying: Proxying,
  ) {
    const { posts, handovers } = proxying;
    // A stopping home of release 1.2.0 or earlier would ignore the post, whereas it refuses a new session.
    const reused = this.isPost && !handovers.isPlanned(node) ? posts.take(node, this) : undefined;
    this.home = reused ?? this.connect(node);
    this.publishers = new RemotePublishers(peer, this.home);
  }

  private connect(node: string): NodeSession {
    const { peer } = this;
    const { network } = this.proxying;
    const { session, core } = peer;
    // Let the node that stores the queues send at most half of the client's flow-control window. Queue deliveries in
    // flight then still fit if other traffic has used the other half.
    const half = Math.floor(Math.min(session.peerWindow, core.context.limits.receiveWindow) / 2);
    return new NodeSession(network, node, this, {
      instance: (this.isPost ? core.context.identity : session.peer).instance,
      forwardsPost: this.isPost,
      name: `node ${network.self} for ${peer.name}`.toWellFormed(),
      limits: { maxMessage: session.peerMaxMessage, receiveWindow: Math.max(MIN_WINDOW, half) },
    });
  }

  /** A post has no deduplication, so it fails when it is told that the home is unavailable, instead of resending. */
  private get isPost(): boolean {
    return this.peer.session.link.http !== undefined;
  }

  get hasUnansweredPost(): boolean {
    return this.isPost && this.answered < this.publishers.published;
  }

  get inFlightCount(): number {
    let count = 0;
    for (const { inFlightCount } of this.consumers.values()) count += inFlightCount;
    return count;
  }

  consume(code: number, fields: payload.Request): void {
    const consumer = new RemoteConsumer(this.peer, code, fields, this.home, ({ line, homeLine }) => {
      this.consumers.delete(line);
      this.lines.delete(homeLine);
    });
    this.consumers.set(consumer.line, consumer);
    this.peer.consumers.set(fields.request, consumer);
    consumer.sendRequest();
    consumer.pause(this.paused);
    if (this.home.isUnavailable) this.notify(consumer);
  }

  private notify({ code, fields: { request } }: RemoteConsumer): void {
    const { session } = this.peer;
    if (!session.peerHas('again')) return;
    const notice = {
      ranges: [request, request],
      code: 'DISCONNECTED',
      message: unavailableMessage(this.home.node, code),
    };
    session.send({ type: Type.NOTICE, code }, payload.notice.encode(notice));
  }

  /**
   * Forwards buffered deliveries to the client and returns flow-control credit to the node that stores the queue. Like
   * a local queue, a remote queue uses at most half of the client's receive window.
   */
  wake(): void {
    const { session, core } = this.peer;
    this.waiting.drain(session);
    const paused = session.busy || core.isDraining || !this.waiting.isEmpty;
    if (paused !== this.paused) for (const consumer of this.consumers.values()) consumer.pause(paused);
    this.paused = paused;
    if (core.isDraining) {
      for (const consumer of this.consumers.values()) consumer.reportDrain();
      this.recallPrefetched();
    }
    if (this.owed === 0 || paused) return;
    if (session.isHalfFree) {
      this.home.session?.consume(this.owed);
      this.owed = 0;
    } else session.awaitHalf();
  }

  /** Runs after every delivery during a shutdown, because some were on their way when the consumers were paused. */
  private recallPrefetched(): void {
    for (const consumer of this.consumers.values()) {
      const bytes = consumer.takeRecall();
      if (bytes !== undefined) this.waiting.send(this.peer.session, { bytes, count: 0 });
    }
  }

  /** @param lost True if the client's session ended abruptly, without a BYE message. */
  close(lost: boolean): void {
    if (this.isPost && this.answered === this.publishers.published) this.proxying.posts.release(this.home);
    else this.home.close(this.peer.isInterrupted ? 'SHUTTING_DOWN' : lost ? 'SESSION_LOST' : 'CLOSED');
  }

  /** Ends the session with a node that is no longer the home. The next session is opened with the new home. */
  reconnect(): void {
    this.home.session?.close('SESSION_LOST', 'the queues have moved to another node', true);
  }

  /**
   * Ends the proxy because this node has become the home, and asks the client to repeat its requests. A client does not
   * repeat a request that is still unanswered, so such a request is passed to `local`.
   */
  dissolve(local: Pick<QueueMessages, 'adopt'>): void {
    // The previous home has not returned the post, and may have stored it.
    if (this.isPost && this.home.session !== undefined) this.publishers.onHomeUnavailable();
    this.home.close('SESSION_LOST');
    this.waiting.drop();
    for (const consumer of this.consumers.values()) {
      consumer.forget();
      if (consumer.homeLine === 0) local.adopt(this.peer, consumer.code, consumer.fields);
      else sendAgain(this.peer, consumer, consumer.fields.request);
    }
    this.publishers.askAll();
  }

  // ---- Events from the home node ----

  onOpen(): void {
    // The end of the client's session also drops the messages that wait for this one.
    if (this.proxying.pinned.failIfMoved(this.peer)) return;
    for (const consumer of this.consumers.values()) consumer.sendRequest();
    this.publishers.onHomeAvailable();
  }

  keepsWaiting(): boolean {
    if (!this.isPost || this.peer.core.isDraining || !this.proxying.handovers.isPlanned(this.home.node)) return false;
    this.publishers.onHomeAwaited();
    return true;
  }

  startsOver({ code }: TrunklineError): boolean {
    if (!this.isPost || code !== POST_RETURNED || this.proxying.pinned.has(this.peer)) return false;
    this.publishers.askAll();
    return true;
  }

  onUnavailable({ code, message }: TrunklineError): void {
    if (code === 'KICKED') {
      this.peer.session.close(code, message);
      return;
    }
    this.waiting.drop();
    this.owed = 0;
    this.publishers.onHomeUnavailable();
    for (const consumer of this.consumers.values()) {
      if (consumer.homeLine === 0) this.notify(consumer);
      else {
        consumer.forget();
        sendAgain(this.peer, consumer, consumer.fields.request);
      }
    }
    this.wake();
  }

  onData(_: Session, batch: Uint8Array, start: number, end: number, count: number): void {
    const consumer = this.lines.get(readU32(batch, start + OFFSET.line));
    this.owed += end - start;
    if (consumer !== undefined) {
      for (let at = start; at < end; at += readU32(batch, at)) writeU32(batch, at + OFFSET.line, consumer.line);
      consumer.delivered(count);
      this.waiting.send(this.peer.session, { bytes: batch.subarray(start, end), count });
    }
    this.wake();
  }

  onControl(home: Session, type: number, batch: Uint8Array, at: number): void {
    const message = batch.subarray(at, at + readU32(batch, at));
    if (type === Type.PUBLISHED) this.confirmed(home, message);
    else if (type === Type.ACCEPTED) this.accepted(home, message);
    else if (type === Type.REFUSED) this.refused(home, message);
    else {
      const consumer = this.lines.get(readU32(message, OFFSET.line));
      if (consumer !== undefined) this.forwardControl(home, consumer, message);
    }
  }

  private confirmed(home: Session, message: Uint8Array): void {
    this.peer.session.sendEncoded(message);
    const answer = this.isPost ? home.decode(payload.published, message, 0) : undefined;
    if (answer === undefined) return;
    for (let at = 1; at < answer.stored.length; at += 3) this.answered += answer.stored[at]!;
    for (const { count } of answer.refused) this.answered += count;
  }

  private accepted(home: Session, message: Uint8Array): void {
    const answer = home.decode(payload.accepted, message, 0);
    const consumer = answer && this.consumers.get(answer.request);
    if (consumer === undefined) return;
    const { code, line, fields } = consumer;
    consumer.homeLine = readU32(message, OFFSET.line);
    this.lines.set(consumer.homeLine, consumer);
    const header = { type: Type.ACCEPTED, code, line, sequence: readU53(message, OFFSET.sequence) };
    const { session } = this.peer;
    // An older home would retry a permanent failure without telling anybody.
    const noPermanent = session.peerHas('permanent') && !home.peerHas('permanent');
    session.send(header, payload.accepted.encode({ ...answer, request: fields.request, noPermanent }));
  }

  private refused(home: Session, message: Uint8Array): void {
    const answer = home.decode(payload.refused, message, 0);
    const consumer = answer && this.consumers.get(answer.request);
    if (answer === undefined || consumer === undefined) return;
    const { request: _, code, ...rest } = answer;
    consumer.forget();
    this.peer.refuse(consumer.code, consumer.fields.request, { ...rest, code: knownCode(code, 'REFUSED') });
  }

  private forwardControl(home: Session, consumer: RemoteConsumer, message: Uint8Array): void {
    const { session } = this.peer;
    const type = message[OFFSET.type];
    writeU32(message, OFFSET.line, consumer.line);
    if (type === Type.SETTLED || type === Type.END) {
      const settled = type === Type.SETTLED ? home.decode(payload.settled, message, 0) : undefined;
      if (settled !== undefined) consumer.answered(settled);
      if (settled?.call === DRAIN_CALL && this.peer.core.isDraining) return;
      if (type === Type.END) consumer.forget();
      // Send this reply ahead of buffered deliveries, because the client's handler may wait for the reply before it
      // accepts the next message.
      session.sendEncoded(message);
      return;
    }
    if (type === Type.RECALL) consumer.markSettled(home.decode(payload.recall, message, 0)?.ranges ?? []);
    const isLoss = type === Type.GAP && home.decode(payload.gap, message, 0)?.count !== 0;
    const feature = type === Type.TIMESTAMP ? 'timestamp' : 'recall';
    if (isLoss || session.peerHas(feature)) this.waiting.send(session, { bytes: message, count: 0 });
  }
}
