import type { Lenient } from '../lenient.js';
import type { Link, LinkEvents, Listener, Transport } from '../ports.js';
import type { CurveOptions, TransportCounters, TransportOptions } from './settings.js';
import { BrowserTransport } from './ws/browser-transport.js';
import { MAX_GREETING, type WebOptions } from './ws/settings.js';
import { WsTransport } from './ws/transport.js';
import { ZmqTransport } from './zmq/transport.js';
import { ZmtpTransport } from './zmtp/transport.js';

export { collectAll } from './collect-young.js';
export { admit, connectionLimit, takeDescriptor } from './open-files.js';
export { type CurveOptions, settingsOf, type TransportOptions } from './settings.js';
export { SocketStep } from './step.js';
export type { Certificate, WebListenOptions, WebOptions } from './ws/settings.js';

/** @internal */
export interface OpenTransportOptions extends TransportOptions {
  /** Enables CURVE encryption and mutual authentication for `tcp://` and `ipc://`. */
  readonly curve?: CurveOptions | undefined;
  /** Options for the `ws://` and `wss://` listeners. */
  readonly web?: WebOptions | undefined;
}

/**
 * Selects a transport by address scheme. `tcp://` and `ipc://` use ZeroMQ's wire protocol. Connections encrypted with
 * CURVE go through the ZeroMQ library. Unencrypted connections use Node.js sockets directly, which saves two thread
 * handoffs per message.
 * @internal
 */
export class OpenTransport implements Transport {
  private readonly sockets: ZmqTransport | ZmtpTransport;
  private readonly web: WsTransport;
  /** Bun replaces the `ws` library with a partial imitation, so outgoing links use the standard WebSocket there. */
  private readonly standard = 'Bun' in globalThis ? new BrowserTransport(() => {}) : undefined;

  /** @throws TrunklineError OPTION_INVALID */
  constructor({ curve, web, ...options }: Lenient<OpenTransportOptions> = {}) {
    this.web = new WsTransport({ ...options, web, strangerBytes: MAX_GREETING });
    this.sockets = curve === undefined ? new ZmtpTransport(options) : new ZmqTransport({ ...options, curve });
  }

  get counters(): Readonly<TransportCounters> {
    const sum = { ...this.sockets.counters };
    for (const [name, count] of Object.entries(this.web.counters)) sum[name as keyof TransportCounters] += count;
    return sum;
  }

  private transportOf(address: string): Transport {
    return /^wss?:/.test(address) ? this.web : this.sockets;
  }

  async listen(address: string, events: LinkEvents): Promise<Listener> {
    return this.transportOf(address).listen(address, events);
  }

  dial(address: string, events: LinkEvents): Link {
    const transport = this.transportOf(address);
    return (transport === this.web ? (this.standard ?? transport) : transport).dial(address, events);
  }

  /**
   * Replaces the CURVE keys (see `ZmqTransport.setCurve`). Does nothing if CURVE is disabled.
   * @throws TrunklineError OPTION_INVALID
   */
  setCurve(curve: Lenient<CurveOptions>): void {
    if (this.sockets instanceof ZmqTransport) this.sockets.setCurve(curve);
  }

  /**
   * Replaces the WebSocket listener options for new connections.
   * @throws TrunklineError OPTION_INVALID
   */
  setWeb(web: WebOptions): void {
    this.web.setWeb(web);
  }

  async close(): Promise<void> {
    await Promise.all([this.sockets.close(), this.web.close(), this.standard?.close()]);
  }
}

/**
 * @throws TrunklineError OPTION_INVALID
 * @internal
 */
export function openTransport(options: Lenient<OpenTransportOptions> = {}): OpenTransport {
  return new OpenTransport(options);
}
export { collectYoung } from './collect-young.js';
