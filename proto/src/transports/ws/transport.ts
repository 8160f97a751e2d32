import type { Lenient } from '../../lenient.js';
import type { LinkEvents } from '../../ports.js';
import type { Address, WebAddress } from '../address.js';
import { RateLimitedWarnings } from '../rate-limited-warnings.js';
import { type Dialled, SocketTransport } from '../socket-transport.js';
import { WsAcceptor } from './acceptor.js';
import { WsListener } from './listener.js';
import { WsOutgoingLink } from './outgoing-link.js';
import { MAX_GREETING, type WebOptions, type WsSettings, type WsTransportOptions, wsSettings } from './settings.js';

export { refuseUpgrade, WsAcceptor } from './acceptor.js';
export { isForwarded, TrustedProxies } from './proxies.js';
export type { WsTransportOptions } from './settings.js';
export { RateLimitedWarnings };

/**
 * Transport for `ws://` and `wss://` addresses, with one batch per binary frame. The `ws` library is loaded on first
 * use.
 * @internal
 */
export class WsTransport extends SocketTransport<WsSettings> {
  protected readonly schemes = ['ws', 'wss'];

  /** @throws TrunklineError OPTION_INVALID */
  constructor(options: Lenient<WsTransportOptions> = {}) {
    super(wsSettings(options));
  }

  /**
   * Replaces the listener options for new connections.
   * @throws TrunklineError OPTION_INVALID if a certificate is missing.
   */
  setWeb(web: WebOptions): void {
    this.settings.web = web;
    this.renewListeners();
  }

  protected createListener(text: string, place: Address, events: LinkEvents): WsListener {
    return new WsListener(text, place as WebAddress, events, this.settings);
  }

  protected createLink(
    _text: string,
    target: Address,
    events: LinkEvents,
    over: (link: Dialled) => void,
  ): WsOutgoingLink {
    return new WsOutgoingLink(target as WebAddress, events, this.settings, over);
  }
}

/**
 * Creates an acceptor for WebSocket upgrades on an HTTP server that also serves other routes. The caller must check
 * each request's origin and close the acceptor.
 * @internal
 */
export function acceptUpgrades(
  address: string,
  events: LinkEvents,
  options: Lenient<Pick<WsTransportOptions, 'log' | 'strangerMs'>>,
): Promise<WsAcceptor> {
  const settings = wsSettings({ ...options, strangerBytes: MAX_GREETING });
  return WsAcceptor.open(() => address, events, settings, new RateLimitedWarnings(settings.log));
}
