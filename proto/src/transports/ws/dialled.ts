import { HANDSHAKE_REFUSED } from '../../ports.js';
import { NO_CONNECTION, reconnectPause, spread } from '../reconnect.js';
import { SocketLink } from '../socket-link.js';
import { WsPeer, type WsPeerOwner } from './peer.js';
import { SUBPROTOCOL } from './subprotocol.js';

/** One dialled `ws://` or `wss://` address; after each lost or refused connection it is dialled again. */
export class WsDialledLink extends SocketLink implements WsPeerOwner {
  private peer: WsPeer | undefined = undefined;
  /** Gives up the attempt that is under way. */
  private giveUp: (() => void) | undefined = undefined;

  send(batch: Uint8Array): void {
    if (this.peer === undefined) this.settings.counters.droppedSends++;
    else this.peer.send(batch);
  }

  partSilence(): number {
    return this.peer?.partSilence() ?? Number.POSITIVE_INFINITY;
  }

  protected hangUp(): void {
    this.giveUp?.();
    this.peer?.end(this.settings.lingerMs);
    this.peer = undefined;
  }

  onMessage(batch: Uint8Array): void {
    this.events.onBatch(this, batch);
  }

  onGone(fault: string | undefined): void {
    this.peer = undefined;
    this.trouble = fault ?? '';
    this.again(reconnectPause(this.attempts++, this.settings));
    this.down('connection lost', fault);
  }

  protected async dial(): Promise<void> {
    const { WebSocket } = await import('ws');
    if (this.closed) return;
    const { connectTimeoutMs, handshakeTimeoutMs, maxBatchBytes } = this.settings;
    const socket = new WebSocket(this.label, SUBPROTOCOL, {
      perMessageDeflate: false,
      maxPayload: maxBatchBytes,
      handshakeTimeout: connectTimeoutMs + handshakeTimeoutMs,
    });
    this.ended = new Promise((resolve) => socket.once('close', () => resolve()));
    let refusal: string | undefined;
    this.giveUp = () => socket.terminate();
    socket.once('unexpected-response', (request, { statusCode = 0 }) => {
      // what a proxy says while the dispatcher behind it is away is 502 to 504
      if (statusCode < 500) refusal = `it answers ${statusCode}`;
      else this.trouble = `it answers ${statusCode}`;
      request.destroy();
      socket.terminate();
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (this.peer !== undefined || refusal !== undefined) return;
      if (isCertificateFault(error)) refusal = error.message;
      else this.trouble = error.code ?? error.message;
    });
    const failed = () => this.failed(refusal);
    socket.once('close', failed);
    socket.once('upgrade', ({ socket: wire }) => {
      socket.once('open', () => {
        socket.off('close', failed);
        this.giveUp = undefined;
        this.peer = new WsPeer(socket, wire, this, this.step, this.settings);
        this.up();
      });
    });
  }

  /** An attempt that came to nothing. @param refusal why the peer, which is there, will not have this end */
  private failed(refusal: string | undefined): void {
    this.giveUp = undefined;
    if (this.closed) return;
    const pause = reconnectPause(this.attempts++, this.settings);
    if (refusal === undefined) {
      this.trouble ||= NO_CONNECTION;
      this.again(pause);
      return;
    }
    this.trouble = refusal;
    this.again(spread(this.settings.refusedMs));
    this.settings.counters.refusedHandshakes++;
    if (this.refusalNotified) return;
    this.refusalNotified = true;
    this.down(HANDSHAKE_REFUSED, refusal);
  }

  private again(pauseMs: number): void {
    if (!this.closed) this.timer = setTimeout(() => void this.dial(), pauseMs);
  }
}

/** Whether the certificate of the peer is not trusted: waiting does not mend that. */
function isCertificateFault({ code = '' }: NodeJS.ErrnoException): boolean {
  return /CERT|^ERR_TLS|UNABLE_TO_VERIFY/.test(code);
}
