import type { Lenient } from '../../lenient.js';
import type { LinkEvents } from '../../ports.js';
import type { Address } from '../address.js';
import { type Settings, settingsOf, type TransportOptions } from '../settings.js';
import { type Dialled, SocketTransport, zmqSchemes } from '../socket-transport.js';
import { ZmtpListener } from './listener.js';
import { ZmtpOutgoingLink } from './outgoing-link.js';

export type { TransportCounters, TransportOptions } from '../settings.js';

/**
 * Transport that implements ZeroMQ's wire protocol (ZMTP 3.1, NULL mechanism) directly on Node.js sockets. It
 * interoperates with ZeroMQ sockets and needs no I/O thread. A link's `send` never blocks or throws.
 * @internal
 */
export class ZmtpTransport extends SocketTransport<Settings> {
  protected readonly schemes = zmqSchemes;

  /** @throws TrunklineError OPTION_INVALID */
  constructor(options: Lenient<TransportOptions> = {}) {
    super(settingsOf(options));
  }

  protected createListener(text: string, place: Address, events: LinkEvents): ZmtpListener {
    const where =
      place.scheme === 'ipc'
        ? { path: place.path }
        : { host: place.host === '*' ? '0.0.0.0' : place.host, port: place.port };
    return new ZmtpListener(text, where, events, this.settings);
  }

  protected createLink(
    _text: string,
    target: Address,
    events: LinkEvents,
    over: (link: Dialled) => void,
  ): ZmtpOutgoingLink {
    return new ZmtpOutgoingLink(target, events, this.settings, over);
  }
}
