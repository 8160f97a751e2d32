import { Buffer } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { rename } from 'node:fs/promises';
import { createServer, type ListenOptions, type Server, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import type { Link, LinkEvents } from '../../ports.js';
import { acceptSlices } from '../accept-slices.js';
import { maxIpcPathBytes } from '../address.js';
import { SEVERAL_FRAMES } from '../listening.js';
import { connectionLimit, hasDescriptor, takeDescriptor } from '../open-files.js';
import type { Settings } from '../settings.js';
import { SocketListener } from '../socket-listener.js';
import { SocketStep, type StepOwner } from '../step.js';
import { UNREAD } from '../unread-limit.js';
import { withReadBuffers } from './accepted-socket.js';
import { type PeerOwner, ZmtpPeer } from './peer.js';

const keepAliveMs = 60_000;
const NO_SESSION = 'the peer did not open a session in time';

class ZmtpAcceptedLink implements Link {
  closed = false;

  constructor(
    readonly label: string,
    readonly remoteAddress: string,
    private readonly connection: ZmtpConnection,
    private readonly settings: Settings,
  ) {}

  send(batch: Uint8Array): void {
    const { peer } = this.connection;
    peer.checkUnread();
    if (this.closed) this.settings.counters.droppedSends++;
    else peer.send(batch);
  }

  get unsent(): number {
    return this.connection.peer.unsent;
  }

  partSilence(): number {
    return this.connection.peer.partSilence();
  }

  limitBatches(bytes: number): void {
    this.connection.peer.limitBatches(bytes);
  }

  abandon(): void {
    this.close();
    this.connection.peer.abandon('the peer is unresponsive');
  }

  /** Closes the link but keeps the connection open. The peer's next batch starts a new link. */
  close(): void {
    this.closed = true;
    this.connection.forget(this);
  }
}

/** One accepted connection and its current link, if any. */
class ZmtpConnection implements PeerOwner {
  readonly peer: ZmtpPeer;
  link: ZmtpAcceptedLink | undefined = undefined;
  /**
   * Timeout for the peer to open a session on this connection. It is not restarted when the peer retries a rejected
   * HELLO.
   */
  private limit: NodeJS.Timeout | undefined = undefined;

  constructor(
    private readonly owner: ZmtpListener,
    socket: Socket,
    private readonly label: string,
    private readonly remoteAddress: string,
    step: SocketStep,
  ) {
    this.peer = new ZmtpPeer((onread) => withReadBuffers(socket, onread), 'ROUTER', this, step, owner.settings);
    this.wait('handshake timed out');
  }

  private wait(fault: string): void {
    const { counters, strangerMs } = this.owner.settings;
    const refuse = () => {
      if (this.limit !== limit) return;
      counters.silent++;
      this.peer.refuse(fault);
    };
    // Use `setImmediate` to read pending input first, in case the timeout expired because this process was paused.
    const limit = setTimeout(() => setImmediate(refuse), strangerMs).unref();
    this.limit = limit;
  }

  private stopWaiting(): void {
    clearTimeout(this.limit);
    this.limit = undefined;
  }

  onReady(): void {
    this.stopWaiting();
    this.wait(NO_SESSION);
  }

  /** Detaches a closed link and starts the timeout for a new session. */
  forget(link: ZmtpAcceptedLink): void {
    if (this.link !== link) return;
    this.link = undefined;
    if (this.limit === undefined && !this.peer.done) this.wait(NO_SESSION);
  }

  onMessage(_peer: ZmtpPeer, batch: Uint8Array): void {
    // Disconnect a peer that has no session and does not read its replies. Every batch from such a peer gets a reply,
    // so unread replies would pile up.
    if (this.link === undefined && this.peer.unread) {
      this.peer.refuse(UNREAD);
      return;
    }
    this.link ??= new ZmtpAcceptedLink(this.label, this.remoteAddress, this, this.owner.settings);
    this.owner.events.onBatch(this.link, batch);
    if (this.limit !== undefined && this.link !== undefined) this.stopWaiting();
  }

  onMultipart(): void {
    this.owner.dropped();
  }

  onGone(_peer: ZmtpPeer, fault: string | undefined): void {
    this.stopWaiting();
    // Report a disconnect during the handshake as a failure. A CURVE client disconnects this way when it sees that the
    // listener is unencrypted.
    const left = this.peer.begun && !this.peer.ready;
    this.owner.gone(this, fault ?? (left ? 'the peer disconnected during the handshake' : undefined));
  }

  end(lingerMs: number): void {
    this.peer.end(lingerMs);
    this.link?.close();
    this.stopWaiting();
  }
}

/** ZMTP listener on one `tcp://` or `ipc://` address. */
export class ZmtpListener extends SocketListener<Settings> implements StepOwner {
  private readonly server: Server;
  private readonly connections = new Set<ZmtpConnection>();
  private readonly step: SocketStep;
  private accepted = 0;
  private maxConnections: number | undefined = undefined;

  constructor(
    address: string,
    private readonly place: ListenOptions,
    readonly events: LinkEvents,
    settings: Settings,
  ) {
    super(address, settings);
    this.step = new SocketStep(this, settings);
    this.server = createServer({
      pauseOnConnect: true,
      keepAlive: true,
      keepAliveInitialDelay: keepAliveMs,
      noDelay: true,
    });
    this.server.on('connection', acceptSlices.accepted);
    this.server.on('connection', (socket) => this.accept(socket));
  }

  protected async begin(): Promise<number> {
    const { path } = this.place;
    this.maxConnections = await connectionLimit();
    this.assertOpen();
    // Bind the socket to a temporary path and then rename it. On close, Node.js deletes the path that it bound, which
    // could otherwise remove the socket of another process that has taken over the path.
    const made = path === undefined ? undefined : temporaryPath(path);
    // Listen with the `exclusive` option. Otherwise, Node.js cluster workers would share the port and each would
    // receive only some of the connections.
    this.server.listen({ ...this.place, exclusive: true, ...(made === undefined ? {} : { path: made }) });
    await once(this.server, 'listening');
    this.server.on('error', (error) => this.acceptFailed(error));
    if (made !== undefined && path !== undefined) await rename(made, path);
    const bound = this.server.address();
    return bound !== null && typeof bound === 'object' ? bound.port : 0;
  }

  stepEnd(): void {
    this.events.onStepEnd?.();
  }

  gone(connection: ZmtpConnection, fault: string | undefined): void {
    this.connections.delete(connection);
    const { link, peer } = connection;
    if (fault !== undefined) {
      if (!peer.ready) this.settings.counters.refusedHandshakes++;
      this.warnings.warn(peer.ready ? 'connection aborted' : 'handshake refused', {
        ...(peer.ready && { failure: 'connection' }),
        address: this.address,
        reason: fault,
      });
    }
    if (link === undefined) return;
    link.close();
    this.settings.counters.unreachable++;
    this.settings.log.debug({ link: link.label }, 'peer unreachable');
    this.events.onDown?.(link, 'unreachable');
  }

  /** Logs a dropped multipart message. */
  dropped(): void {
    this.warnings.warn('message dropped', { address: this.address, reason: SEVERAL_FRAMES });
  }

  private accept(socket: Socket): void {
    if (!hasDescriptor(this.maxConnections)) {
      socket.destroy();
      this.acceptFailed(`the limit of ${this.maxConnections} connections is reached`);
      return;
    }
    this.accepted++;
    const { remoteAddress = 'ipc', remotePort } = socket;
    const label = `${this.address}#${this.accepted}${remotePort === undefined ? '' : ` ${remoteAddress}:${remotePort}`}`;
    const connection = new ZmtpConnection(this, socket, label, remoteAddress, this.step);
    takeDescriptor(connection.peer.socket, undefined);
    this.connections.add(connection);
  }

  protected async end(): Promise<void> {
    const closed = [new Promise((resolve) => this.server.close(resolve))];
    for (const connection of this.connections) {
      const { socket } = connection.peer;
      if (!socket.destroyed) closed.push(new Promise((resolve) => socket.once('close', resolve)));
      connection.end(this.settings.lingerMs);
    }
    this.connections.clear();
    await Promise.all(closed);
  }
}

/**
 * Returns a temporary socket path in the same directory as `path`. The result stays within the length limit, because
 * the system silently truncates longer paths.
 */
function temporaryPath(path: string): string {
  const folder = join(dirname(path), '/');
  const available = maxIpcPathBytes - Buffer.byteLength(folder);
  const name = randomBytes(4).toString('hex');
  return folder + (available > name.length ? `.${name}` : name.slice(0, available));
}
