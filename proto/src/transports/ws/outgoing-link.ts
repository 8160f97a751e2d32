import { TrunklineError } from '../../errors.js';
import { HANDSHAKE_REFUSED, UNANSWERED } from '../../ports.js';
import { HandshakeTimeout, NO_CONNECTION, reconnectPause, spread } from '../reconnect.js';
import { SocketLink } from '../socket-link.js';
import { WsPeer, type WsPeerOwner } from './peer.js';
import { SUBPROTOCOL } from './subprotocol.js';

/** Outgoing link to a `ws://` or `wss://` address. It reconnects after a lost or refused connection. */
export class WsOutgoingLink extends SocketLink implements WsPeerOwner {
  protected readonly handshake = new HandshakeTimeout(
    this.settings.connectTimeoutMs + this.settings.handshakeTimeoutMs,
  );
  private peer: WsPeer | undefined = undefined;
  /** Cancels the pending connection attempt. */
  private cancelAttempt: (() => void) | undefined = undefined;

  send(batch: Uint8Array): void {
    if (this.peer === undefined) this.settings.counters.droppedSends++;
    else this.peer.send(batch);
  }

  partSilence(): number {
    return this.peer?.partSilence() ?? Number.POSITIVE_INFINITY;
  }

  abandon(): void {
    if (this.peer === undefined) return;
    this.peer.abandon();
    this.onGone(undefined);
  }

  protected disconnect(): void {
    this.cancelAttempt?.();
    this.peer?.end(this.settings.lingerMs);
    this.peer = undefined;
  }

  onMessage(batch: Uint8Array): void {
    this.events.onBatch(this, batch);
  }

  onGone(fault: string | undefined): void {
    this.peer = undefined;
    this.trouble = fault ?? '';
    this.scheduleReconnect(reconnectPause(this.attempts++, this.settings));
    this.down('connection lost', fault);
  }

  protected async dial(): Promise<void> {
    const { WebSocket } = await import('ws').catch(explainLoadFailure);
    if (this.closed) return;
    const { connectTimeoutMs, handshakeTimeoutMs, maxBatchBytes } = this.settings;
    let isUnanswered = false;
    const socket = new WebSocket(this.label, SUBPROTOCOL, {
      perMessageDeflate: false,
      maxPayload: maxBatchBytes,
      handshakeTimeout: connectTimeoutMs + handshakeTimeoutMs,
      finishRequest: (request) => {
        // Node.js applies this timeout once TCP has connected, so an unreachable host keeps the initial one.
        request.setTimeout(this.handshake.ms);
        request.prependOnceListener('timeout', () => {
          isUnanswered = request.socket?.connecting === false;
          if (isUnanswered) this.handshake.expired();
        });
        request.end();
      },
    });
    this.ended = new Promise((resolve) => socket.once('close', () => resolve()));
    let refusal: string | undefined;
    this.cancelAttempt = () => socket.terminate();
    socket.once('unexpected-response', (request, { statusCode = 0 }) => {
      // A 5xx status is not a refusal, because a proxy returns 502 to 504 while the dispatcher behind it is down.
      if (statusCode < 500) refusal = `HTTP status ${statusCode}`;
      else this.trouble = `HTTP status ${statusCode}`;
      request.destroy();
      socket.terminate();
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (this.peer !== undefined || refusal !== undefined) return;
      if (isCertificateFault(error)) refusal = error.message;
      else this.trouble = isUnanswered ? UNANSWERED : (error.code ?? error.message);
    });
    const failed = () => this.failed(refusal);
    socket.once('close', failed);
    socket.once('upgrade', ({ socket: wire }) => {
      socket.once('open', () => {
        socket.off('close', failed);
        this.cancelAttempt = undefined;
        this.peer = new WsPeer(socket, wire, this, this.step, this.settings);
        this.up();
      });
    });
  }

  /**
   * Handles a failed connection attempt.
   * @param refusal The reason, if the peer was reachable but the handshake was rejected.
   */
  private failed(refusal: string | undefined): void {
    this.cancelAttempt = undefined;
    if (this.closed) return;
    const pause = reconnectPause(this.attempts++, this.settings);
    if (refusal === undefined) {
      this.trouble ||= NO_CONNECTION;
      this.scheduleReconnect(pause);
      return;
    }
    this.trouble = refusal;
    this.scheduleReconnect(spread(this.settings.refusedMs));
    this.settings.counters.refusedHandshakes++;
    if (this.refusalNotified) return;
    this.refusalNotified = true;
    this.down(HANDSHAKE_REFUSED, refusal);
  }

  private scheduleReconnect(pauseMs: number): void {
    if (!this.closed) this.timer = setTimeout(() => void this.dial(), pauseMs);
  }
}

function explainLoadFailure(cause: Error): never {
  const banner = `--banner:js="const require = process.getBuiltinModule('module').createRequire(import.meta.url);"`;
  const advice = `An esbuild bundle in ES module format needs the option ${banner}`;
  throw new TrunklineError('OPTION_INVALID', `the package ws cannot be loaded: ${cause.message}. ${advice}`, { cause });
}

/** Returns true if the peer's TLS certificate is not trusted, which a quick retry cannot fix. */
function isCertificateFault({ code = '' }: NodeJS.ErrnoException): boolean {
  return /CERT|^ERR_TLS|UNABLE_TO_VERIFY/.test(code);
}
