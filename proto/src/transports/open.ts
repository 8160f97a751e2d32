import type { Link, LinkEvents, Listener, Transport } from '../ports.js';
import type { CurveOptions, TransportCounters, TransportOptions } from './settings.js';
import { MAX_GREETING, type WebOptions } from './ws/settings.js';
import { WsTransport } from './ws/transport.js';
import { ZmqTransport } from './zmq/transport.js';
import { ZmtpTransport } from './zmtp/transport.js';

export { admit, connectionLimit } from './open-files.js';
export { type CurveOptions, settingsOf, type TransportOptions } from './settings.js';
export { SocketStep } from './step.js';
export type { Certificate, WebListenOptions, WebOptions } from './ws/settings.js';

export interface OpenTransportOptions extends TransportOptions {
  /** Encrypts `tcp://` and `ipc://`, and proves who both ends are. */
  readonly curve?: CurveOptions | undefined;
  /** What `ws://` and `wss://` addresses that are listened at need beside themselves. */
  readonly web?: WebOptions | undefined;
}

/**
 * All transports of a process as one: the scheme of an address chooses. Over `tcp://` and `ipc://` the wire is ZeroMQ's
 * either way: without CURVE sockets of Node speak it, which spares each message two threads; CURVE is what ZeroMQ's
 * library does.
 */
export class OpenTransport implements Transport {
  private readonly sockets: ZmqTransport | ZmtpTransport;
  private readonly web: WsTransport;

  /** @throws TrunklineError OPTION_INVALID */
  constructor({ curve, web, ...options }: OpenTransportOptions = {}) {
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
    return this.transportOf(address).dial(address, events);
  }

  /** As of `ZmqTransport`; without CURVE nothing changes. @throws TrunklineError OPTION_INVALID */
  setCurve(curve: CurveOptions): void {
    if (this.sockets instanceof ZmqTransport) this.sockets.setCurve(curve);
  }

  /** As of `WsTransport`. @throws TrunklineError OPTION_INVALID */
  setWeb(web: WebOptions): void {
    this.web.setWeb(web);
  }

  async close(): Promise<void> {
    await Promise.all([this.sockets.close(), this.web.close()]);
  }
}

/** @throws TrunklineError OPTION_INVALID */
export function openTransport(options: OpenTransportOptions = {}): OpenTransport {
  return new OpenTransport(options);
}
export { collectYoung } from './collect-young.js';
