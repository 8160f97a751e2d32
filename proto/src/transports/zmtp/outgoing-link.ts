import { connect, type NetConnectOpts } from 'node:net';
import { HANDSHAKE_REFUSED, type LinkEvents, UNANSWERED } from '../../ports.js';
import type { Address } from '../address.js';
import { HandshakeTimeout, NO_CONNECTION, reconnectPause, spread } from '../reconnect.js';
import { numericHost } from '../resolve.js';
import type { Settings } from '../settings.js';
import { SocketLink } from '../socket-link.js';
import type { Dialled } from '../socket-transport.js';
import { REFUSES } from './handshake.js';
import { type PeerOwner, ZmtpPeer } from './peer.js';

const keepAliveMs = 60_000;

/** Outgoing ZMTP link. It reconnects after a lost or refused connection. */
export class ZmtpOutgoingLink extends SocketLink implements PeerOwner {
  protected readonly handshake = new HandshakeTimeout(this.settings.handshakeTimeoutMs);
  private peer: ZmtpPeer | undefined = undefined;

  constructor(
    private readonly target: Address,
    events: LinkEvents,
    settings: Settings,
    over: (link: Dialled) => void,
  ) {
    super(target, events, settings, over);
  }

  send(batch: Uint8Array): void {
    if (this.peer?.ready === true && !this.peer.done) this.peer.send(batch);
    else this.settings.counters.droppedSends++;
  }

  flush(): void {
    this.peer?.flush();
  }

  get unsent(): number {
    return this.peer?.unsent ?? 0;
  }

  get isDrained(): boolean {
    return this.peer?.isDrained === true;
  }

  partSilence(): number {
    return this.peer?.partSilence() ?? Number.POSITIVE_INFINITY;
  }

  protected disconnect(): void {
    const { peer } = this;
    this.peer = undefined;
    if (peer === undefined) return;
    this.ended = new Promise((resolve) => peer.socket.once('close', () => resolve()));
    if (peer.ready) peer.end(this.settings.lingerMs);
    else peer.end(0);
  }

  onReady(): void {
    clearTimeout(this.timer);
    this.up();
  }

  onMessage(_peer: ZmtpPeer, batch: Uint8Array): void {
    this.events.onBatch(this, batch);
  }

  onGone(peer: ZmtpPeer, fault: string | undefined): void {
    clearTimeout(this.timer);
    this.peer = undefined;
    if (fault !== undefined) this.trouble = fault;
    if (fault === UNANSWERED) this.handshake.expired();
    this.scheduleReconnect(!peer.ready && fault?.startsWith(REFUSES));
    const refused = !peer.ready && fault !== undefined && fault !== NO_CONNECTION;
    if (refused) this.settings.counters.refusedHandshakes++;
    const notified = !peer.ready && (!refused || this.refusalNotified);
    this.refusalNotified ||= refused;
    if (notified) return;
    let reason = 'connection lost';
    if (refused) reason = fault === UNANSWERED ? UNANSWERED : HANDSHAKE_REFUSED;
    this.down(reason, fault);
  }

  protected async dial(): Promise<void> {
    if (this.closed) return;
    const { target } = this;
    if (target.scheme === 'ipc') return this.connect({ path: target.path });
    const host = await numericHost(target.host, this.attempts);
    if (this.closed) return;
    if (host === undefined) {
      this.trouble = 'the host name cannot be resolved';
      this.settings.log.warn({ link: this.label }, this.trouble);
      return this.scheduleReconnect();
    }
    this.connect({ host, port: target.port, noDelay: true, keepAlive: true, keepAliveInitialDelay: keepAliveMs });
  }

  private connect(where: NetConnectOpts): void {
    const peer = new ZmtpPeer((onread) => connect({ ...where, onread }), 'DEALER', this, this.step, this.settings);
    const { socket } = peer;
    this.peer = peer;
    socket.once('error', ({ code, message }: NodeJS.ErrnoException) => {
      this.trouble = code ?? message;
    });
    this.limit(peer, this.settings.connectTimeoutMs, NO_CONNECTION);
    socket.once('connect', () => {
      if (this.peer === peer) this.limit(peer, this.handshake.ms, UNANSWERED);
    });
  }

  private limit(peer: ZmtpPeer, limitMs: number, reason: string): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => peer.refuse(reason), limitMs);
  }

  private scheduleReconnect(unwanted = false): void {
    const pause = reconnectPause(this.attempts++, this.settings);
    this.timer = setTimeout(() => void this.dial(), unwanted ? spread(this.settings.refusedMs) : pause);
  }
}
