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
} from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import type { QueueMessages } from '../../protocol/queue-messages.js';
import { type NodeNetwork, NodeSession, type NodeSessionEvents } from '../rpc/node-session.js';
import { SendQueue } from '../rpc/send-queue.js';
import { proxyGreeting, type QueueProxy } from './proxy.js';
import { ProxyMove } from './proxy-move.js';
import { DRAIN_CALL, RemoteConsumer } from './remote-consumer.js';
import { nameRun, RemotePublishers, sendAgain, unavailableMessage } from './remote-publishers.js';

/**
 * Proxies one client to the node that stores the client's queues (the home node). The session uses the client's
 * instance ID, so the home node recognizes a client that reconnects through any node. Each proxy has its own flow
 * control, so a slow client does not block other clients.
 */
export class HomeSession implements QueueProxy, NodeSessionEvents {
  readonly publishers: RemotePublishers;
  readonly home: NodeSession;
  readonly hasUnansweredPost = false;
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
  /** Exists while the session runs through NATS although the direct address works. */
  private move: ProxyMove | undefined = undefined;

  constructor(
    private readonly peer: Peer,
    node: string,
    network: NodeNetwork,
    nameOf: (code: number) => string,
  ) {
    const { instance } = peer.session.peer;
    this.home = new NodeSession(network, node, this, { ...proxyGreeting(peer, network), instance });
    this.publishers = new RemotePublishers(
      peer,
      this.home,
      (code, name) => this.home.send(nameRun(code, name)),
      nameOf,
    );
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
    const paused = session.busy || core.isDraining || this.move?.isUnderWay === true || !this.waiting.isEmpty;
    if (paused !== this.paused) for (const consumer of this.consumers.values()) consumer.pause(paused);
    this.paused = paused;
    if (core.isDraining) for (const consumer of this.consumers.values()) consumer.reportDrain();
    if (core.isDraining || this.move?.mayRecall) this.recallPrefetched();
    if (this.owed === 0 || paused) return;
    if (session.isHalfFree) {
      this.home.session?.consume(this.owed);
      this.owed = 0;
    } else session.awaitHalf();
  }

  /** Runs after every delivery during a shutdown or a move, because some were on their way when the consumers were paused. */
  private recallPrefetched(): void {
    for (const consumer of this.consumers.values()) {
      const bytes = consumer.takeRecall();
      if (bytes !== undefined) this.waiting.send(this.peer.session, { bytes, count: 0 });
    }
  }

  close(lost: boolean): void {
    this.endMove();
    this.home.close(this.peer.isInterrupted ? 'SHUTTING_DOWN' : lost ? 'SESSION_LOST' : 'CLOSED');
  }

  dissolve(local: Pick<QueueMessages, 'adopt'>): void {
    this.endMove();
    this.home.close('SESSION_LOST');
    this.waiting.drop();
    for (const consumer of this.consumers.values()) {
      consumer.forget();
      if (consumer.homeLine === 0) local.adopt(this.peer, consumer.code, consumer.fields);
      else sendAgain(this.peer, consumer, consumer.fields.request);
    }
    this.publishers.askAll();
  }

  // ---- Leaving NATS ----

  onDirectRoute(): void {
    const { peer, home, consumers } = this;
    // Without AGAIN, the client would lose its session.
    if (!peer.session.peerHas('again')) return;
    this.move ??= new ProxyMove(peer.core, { home, consumers, wake: () => this.wake(), move: () => this.moveNow() });
    this.move.attempt();
  }

  /** No job is running, so consumers can start again. The home recognizes the messages that publishers send twice. */
  private moveNow(): void {
    this.endMove();
    this.publishers.interrupt();
    // With this code, deliveries that are still on their way do not count as failed attempts.
    this.home.followRoute('SHUTTING_DOWN');
    this.restartConsumers();
  }

  private endMove(): void {
    this.move?.stop();
    this.move = undefined;
  }

  /** A consumer that has not been accepted yet sends its request again when the next session opens. */
  private restartConsumers(): void {
    this.waiting.drop();
    this.owed = 0;
    for (const consumer of this.consumers.values()) {
      if (consumer.homeLine === 0) continue;
      consumer.forget();
      sendAgain(this.peer, consumer, consumer.fields.request);
    }
    this.wake();
  }

  // ---- Events from the home node ----

  onOpen(): void {
    for (const consumer of this.consumers.values()) consumer.sendRequest();
    this.publishers.onHomeAvailable();
  }

  onUnavailable({ code, message }: TrunklineError): void {
    if (code === 'KICKED') {
      this.peer.session.close(code, message);
      return;
    }
    this.endMove();
    this.publishers.onHomeUnavailable();
    for (const consumer of this.consumers.values()) if (consumer.homeLine === 0) this.notify(consumer);
    this.restartConsumers();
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
    if (type === Type.PUBLISHED) this.peer.session.sendEncoded(message);
    else if (type === Type.MARKED) this.move?.marked(readU53(message, OFFSET.sequence));
    else if (type === Type.ACCEPTED) this.accepted(home, message);
    else if (type === Type.REFUSED) this.refused(home, message);
    else {
      const consumer = this.lines.get(readU32(message, OFFSET.line));
      if (consumer !== undefined) this.forwardControl(home, consumer, message);
    }
  }

  private accepted(home: Session, message: Uint8Array): void {
    const answer = home.decode(payload.accepted, message, 0);
    const consumer = answer && this.consumers.get(answer.request);
    if (consumer === undefined) return;
    const { code, line, fields } = consumer;
    consumer.homeLine = readU32(message, OFFSET.line);
    this.lines.set(consumer.homeLine, consumer);
    const header = { type: Type.ACCEPTED, code, line, sequence: readU53(message, OFFSET.sequence) };
    this.peer.session.send(header, payload.accepted.encode({ ...answer, request: fields.request }));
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
    const gap = type === Type.GAP ? home.decode(payload.gap, message, 0) : undefined;
    const isLoss = gap !== undefined && (gap.count > 0 || gap.first === 0);
    const feature = type === Type.TIMESTAMP ? 'timestamp' : 'recall';
    if (isLoss || session.peerHas(feature)) this.waiting.send(session, { bytes: message, count: 0 });
  }
}
