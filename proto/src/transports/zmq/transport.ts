import { TrunklineError } from '../../errors.js';
import type { Lenient } from '../../lenient.js';
import type { LinkEvents } from '../../ports.js';
import { type Address, formatAddress, hostText, isIPv6 } from '../address.js';
import type { CurveOptions } from '../settings.js';
import { type Dialled, SocketTransport, zmqSchemes } from '../socket-transport.js';
import { checkCurve, clientSecurity, KeyGuard, serverSecurity } from './curve.js';
import { zeromq } from './library.js';
import { ZmqListener } from './listener.js';
import { ZmqOutgoingLink } from './outgoing-link.js';
import { type ZmqSettings, type ZmqTransportOptions, zmqSettings } from './settings.js';

/** Generates a CURVE key pair. Each key is 40 characters of Z85. */
export function curveKeyPair(): { publicKey: string; secretKey: string } {
  return zeromq().curveKeyPair();
}
export { type Address, formatAddress, parseAddress } from '../address.js';
export { z85 } from '../keys.js';
export type { CurveOptions, TransportCounters } from '../settings.js';
export type { ZmqTransportOptions } from './settings.js';

/** Raises ZeroMQ's default limit of 1023 sockets, because each listener or outgoing link needs three. */
const maxSockets = 20_000;

/**
 * Transport based on the ZeroMQ library, with one ROUTER per listener and one DEALER per outgoing link. Sending never
 * blocks or throws. This transport is used only for CURVE encryption, because `ZmtpTransport` is faster for unencrypted
 * connections.
 * @internal
 */
export class ZmqTransport extends SocketTransport<ZmqSettings> {
  protected readonly schemes = zmqSchemes;
  #curve: Lenient<CurveOptions> | undefined;
  #guard: KeyGuard | undefined;
  readonly #dialled = new Set<ZmqOutgoingLink>();

  /** @throws TrunklineError OPTION_INVALID */
  constructor(options: Lenient<ZmqTransportOptions> = {}) {
    const { curve, ioThreads } = options;
    if (curve !== undefined) checkCurve(curve);
    // A ZeroMQ context has only one ZAP handler, so a transport with a key allowlist needs its own context.
    const { Context, context: shared } = zeromq();
    const context = curve?.allowedKeys === undefined ? shared : new Context();
    super(zmqSettings(options, context));
    this.#curve = curve;
    try {
      if (context.maxSockets < maxSockets) context.maxSockets = maxSockets;
      if (ioThreads !== undefined) context.ioThreads = ioThreads;
    } catch (error) {
      this.settings.log.debug({ err: error }, 'the ZeroMQ context is in use and keeps its settings');
    }
    if (curve?.allowedKeys !== undefined) this.#guard = new KeyGuard(this.settings, curve.allowedKeys);
  }

  /**
   * Replaces the keys at run time, without affecting existing connections. Allowed keys and client keys apply from the
   * next handshake, and the listener's own key pair from the next `listen`.
   * @throws TrunklineError OPTION_INVALID if a key is invalid, or if the change would enable or disable CURVE or the
   * allowlist.
   */
  setCurve(curve: Lenient<CurveOptions>): void {
    checkCurve(curve);
    if (this.#curve === undefined || (curve.allowedKeys === undefined) !== (this.#guard === undefined)) {
      throw new TrunklineError(
        'OPTION_INVALID',
        'CURVE and its list of allowed keys cannot be enabled or disabled on a running transport',
      );
    }
    this.#curve = curve;
    if (this.#guard !== undefined) this.#guard.allowed = new Set(curve.allowedKeys);
    for (const link of this.#dialled) link.keysChanged();
  }

  protected createListener(text: string, place: Address, events: LinkEvents): ZmqListener {
    this.#guard?.start();
    return new ZmqListener(text, endpointOf(place), events, this.settings, {
      ipv6: place.scheme === 'tcp' && isIPv6(place.host),
      ...(this.#curve === undefined ? {} : serverSecurity(this.#curve)),
    });
  }

  protected createLink(
    text: string,
    target: Address,
    events: LinkEvents,
    over: (link: Dialled) => void,
  ): ZmqOutgoingLink {
    if (this.#curve !== undefined) clientSecurity(this.#curve, text);
    const link = new ZmqOutgoingLink(target, events, this.settings, {
      security: () => (this.#curve === undefined ? {} : clientSecurity(this.#curve, text)),
      over: (closed) => {
        this.#dialled.delete(closed);
        over(closed);
      },
    });
    this.#dialled.add(link);
    return link;
  }

  protected override release(): void {
    this.#guard?.close();
  }
}

/** Formats an address as a ZeroMQ endpoint for binding. */
function endpointOf(place: Address): string {
  if (place.scheme === 'ipc') return formatAddress(place);
  return `tcp://${hostText(place.host)}:${place.port === 0 ? '*' : place.port}`;
}
