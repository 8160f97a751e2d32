import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { WebSocket, WebSocketServer } from 'ws';
import type { Link, LinkEvents } from '../../ports.js';
import type { RateLimitedWarnings } from '../rate-limited-warnings.js';
import { SocketStep, type StepOwner } from '../step.js';
import { WsPeer, type WsPeerOwner } from './peer.js';
import type { WsSettings } from './settings.js';
import { SUBPROTOCOL } from './subprotocol.js';

/** Timeout for sending buffered data after this side closes a connection, in milliseconds. */
const closeMs = 10_000;

/**
 * The link of one accepted WebSocket. Closing the link also closes the socket, because a page with throttled timers
 * would not notice the lost session otherwise.
 */
class WsAcceptedLink implements Link, WsPeerOwner {
  readonly peer: WsPeer;
  private received = false;
  private closed = false;
  /** Timeout for the first batch. A peer that sends nothing is disconnected. */
  private limit: NodeJS.Timeout | undefined = undefined;

  constructor(
    readonly label: string,
    readonly remoteAddress: string | undefined,
    socket: WebSocket,
    wire: Duplex,
    private readonly owner: WsAcceptor,
    step: SocketStep,
    settings: WsSettings,
  ) {
    this.peer = new WsPeer(socket, wire, this, step, settings);
    this.peer.isAccepted = true;
    socket.on('close', () => owner.forget(this));
    this.limit = this.limitFirstBatch(wire, settings);
  }

  private limitFirstBatch(wire: Duplex, settings: WsSettings): NodeJS.Timeout {
    let came = 0;
    const count = (chunk: Buffer) => {
      came += chunk.length;
      if (this.received) wire.off('data', count);
      else if (came > settings.strangerBytes) this.peer.refuse('the first message is too large for a HELLO');
    };
    wire.on('data', count);
    return setTimeout(() => {
      settings.counters.silent++;
      this.peer.refuse('the peer sent no HELLO in time');
    }, settings.strangerMs).unref();
  }

  get isWebSocket(): boolean {
    return true;
  }

  send(batch: Uint8Array): void {
    this.peer.send(batch);
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    clearTimeout(this.limit);
    this.peer.end();
  }

  partSilence(): number {
    return this.peer.partSilence();
  }

  useParts(): void {
    this.peer.usesParts = true;
  }

  limitBatches(bytes: number): void {
    this.peer.maxBatch = bytes;
  }

  abandon(): void {
    this.peer.abandon();
  }

  onMessage(batch: Uint8Array): void {
    if (!this.received) {
      this.received = true;
      clearTimeout(this.limit);
      this.limit = undefined;
    }
    this.owner.events.onBatch(this, batch);
  }

  onGone(fault: string | undefined): void {
    clearTimeout(this.limit);
    this.closed = true;
    this.owner.gone(this, this.received, fault);
  }

  end(lingerMs: number): void {
    this.closed = true;
    clearTimeout(this.limit);
    this.peer.end(lingerMs);
  }
}

/**
 * Turns WebSocket upgrade requests from any HTTP server into links.
 * @internal
 */
export class WsAcceptor implements StepOwner {
  private readonly links = new Set<WsAcceptedLink>();
  private readonly step: SocketStep;
  private accepted = 0;

  /** @param server A `ws` server in `noServer` mode. */
  constructor(
    private readonly address: () => string,
    private readonly server: WebSocketServer,
    readonly events: LinkEvents,
    private readonly settings: WsSettings,
    private readonly warnings: RateLimitedWarnings,
  ) {
    this.step = new SocketStep(this, settings);
    server.on('wsClientError', (error, socket) => {
      this.refused(error.message);
      if (socket.writable) refuseUpgrade(socket, '400 Bad Request', error.message);
    });
  }

  /** Loads the `ws` library on demand and creates an acceptor. */
  static async open(
    address: () => string,
    events: LinkEvents,
    settings: WsSettings,
    warnings: RateLimitedWarnings,
  ): Promise<WsAcceptor> {
    const { WebSocketServer } = await import('ws');
    const options = {
      noServer: true,
      clientTracking: false,
      perMessageDeflate: false,
      maxPayload: settings.maxBatchBytes,
      closeTimeout: closeMs,
      handleProtocols: () => SUBPROTOCOL,
    };
    return new WsAcceptor(address, new WebSocketServer(options), events, settings, warnings);
  }

  /**
   * Handles an HTTP `upgrade` event. The caller must have checked the origin and the path.
   * @param client The IP address of the client, which differs from the socket's peer behind a trusted proxy.
   */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, client = request.socket.remoteAddress): void {
    const offered = request.headers['sec-websocket-protocol']?.split(',').map((name) => name.trim()) ?? [];
    if (!offered.includes(SUBPROTOCOL)) {
      this.refused(`the client did not request the subprotocol ${SUBPROTOCOL}`);
      refuseUpgrade(socket, '400 Bad Request', `the WebSocket subprotocol ${SUBPROTOCOL} is required`);
      return;
    }
    const { remoteAddress = '', remotePort } = request.socket;
    const via = remoteAddress === client || remoteAddress === `::ffff:${client}` ? '' : `${client} via `;
    this.server.handleUpgrade(request, socket, head, (accepted) => {
      this.accepted++;
      const label = `${this.address()}#${this.accepted} ${via}${remoteAddress}:${remotePort}`;
      this.links.add(new WsAcceptedLink(label, client, accepted, socket, this, this.step, this.settings));
    });
  }

  stepEnd(): void {
    this.events.onStepEnd?.();
  }

  forget(link: WsAcceptedLink): void {
    this.links.delete(link);
  }

  gone(link: WsAcceptedLink, received: boolean, fault: string | undefined): void {
    if (fault !== undefined) {
      if (!received) this.settings.counters.refusedHandshakes++;
      this.warnings.warn('connection aborted', {
        ...(received && { failure: 'connection' }),
        address: this.address(),
        reason: fault,
      });
    }
    if (!received) return;
    this.settings.counters.unreachable++;
    this.settings.log.debug({ link: link.label }, 'peer unreachable');
    this.events.onDown?.(link, 'unreachable');
  }

  /** Counts and logs a rejected upgrade request. */
  refused(reason: string): void {
    this.settings.counters.refusedHandshakes++;
    this.warnings.warn('handshake refused', { address: this.address(), reason });
  }

  /** Closes all accepted connections. */
  close(): void {
    this.warnings.close();
    for (const link of this.links) link.end(this.settings.lingerMs);
    this.links.clear();
  }
}

/**
 * Rejects a WebSocket upgrade request with an HTTP error status.
 * @internal
 */
export function refuseUpgrade(socket: Duplex, status: string, reason: string): void {
  const body = `${reason}\n`;
  socket.on('error', () => {});
  socket.once('finish', () => socket.destroy());
  socket.end(
    `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n` +
      `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
  );
}
