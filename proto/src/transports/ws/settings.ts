import { TrunklineError } from '../../errors.js';
import type { Lenient } from '../../lenient.js';
import { conceal } from '../../secrets.js';
import { type Settings, settingsOf, type TransportOptions, wholeNumber } from '../settings.js';

/**
 * A TLS certificate chain and its private key, both in PEM format.
 * @internal
 */
export interface Certificate {
  readonly certificate: string;
  readonly key: string;
}

/**
 * Options of one `ws://` or `wss://` listener.
 * @internal
 */
export interface WebListenOptions {
  /** Browser origins that may connect in addition to the listener's own, such as `https://app.example.com`. */
  readonly origins?: readonly string[] | undefined;
  /** TLS certificate and key, required for `wss://`. */
  readonly tls?: Certificate | undefined;
  /**
   * Whether to reject requests that came through a proxy. Such requests appear to be local but may come from anyone, so
   * they are unsafe without authentication. Default: false.
   */
  readonly direct?: boolean | undefined;
  /** IP addresses and CIDR ranges of the proxies that may report the address of a client. */
  readonly trustedProxies?: readonly string[] | undefined;
  /** Called when a page is refused because of its origin. `address` is the IP address of the client. */
  readonly onRefusedOrigin?: ((origin: string, address: string) => void) | undefined;
}

/**
 * Listener options, keyed by the address exactly as passed to `listen`.
 * @internal
 */
export type WebOptions = Readonly<Record<string, WebListenOptions>>;

/** @internal */
export interface WsTransportOptions extends TransportOptions {
  /** Options for the `ws://` and `wss://` listeners. */
  readonly web?: WebOptions | undefined;
  /**
   * Maximum number of bytes that an unauthenticated peer may send before its first batch is complete. Default: the
   * batch size limit.
   */
  readonly strangerBytes?: number;
}

export interface WsSettings extends Settings {
  web: WebOptions;
  readonly strangerBytes: number;
}

/** @throws TrunklineError OPTION_INVALID */
export function wsSettings({
  web = {},
  strangerBytes = 2 ** 31 - 1,
  ...options
}: Lenient<WsTransportOptions>): WsSettings {
  const settings = {
    ...settingsOf(options),
    web,
    strangerBytes: wholeNumber('strangerBytes', strangerBytes, 1, 2 ** 31 - 1),
  };
  conceal(settings, 'web');
  return settings;
}

/**
 * Maximum size of a HELLO including its WebSocket frame, in bytes. Tokens are at most a few kilobytes.
 * @limit WebSocket data before the first complete batch | {bytes} | The connection is closed.
 */
export const MAX_GREETING = 64 * 1024;

/** @throws TrunklineError OPTION_INVALID */
export function certificateOf({ web }: WsSettings, address: string): Certificate {
  const tls = web[address]?.tls;
  if (tls !== undefined) return tls;
  throw new TrunklineError('OPTION_INVALID', `"${address}" requires a TLS certificate and key`);
}
