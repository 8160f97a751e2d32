import { TrunklineError } from '../errors.js';
import type { Link, LinkEvents, Listener, Transport } from '../ports.js';
import { type Address, parseAddress } from './address.js';
import { type Bindable, bind } from './listening.js';
import { numericHost } from './resolve.js';
import type { Settings, TransportCounters } from './settings.js';

/** A link for an outgoing connection. */
export interface Dialled extends Link {
  /** Resolves when the link has fully closed. */
  gone(): Promise<void>;
}

/** Address schemes that use ZeroMQ's wire protocol. */
export const zmqSchemes = ['tcp', 'ipc'];

/** Base class for socket transports. It tracks listeners and outgoing links, and closes them all on `close`. */
export abstract class SocketTransport<S extends Settings> implements Transport {
  protected readonly settings: S;
  readonly #listeners = new Set<Bindable>();
  readonly #links = new Set<Dialled>();
  #closing: Promise<void> | undefined;

  constructor(settings: S) {
    this.settings = settings;
  }

  /** Address schemes that this transport supports. */
  protected abstract readonly schemes: readonly string[];

  /**
   * Creates an unbound listener.
   * @param place The address with its host resolved to an IP address.
   */
  protected abstract createListener(text: string, place: Address, events: LinkEvents): Bindable;

  /**
   * Creates an outgoing link, which starts connecting.
   * @param over Called once when the link has fully closed.
   */
  protected abstract createLink(
    text: string,
    target: Address,
    events: LinkEvents,
    over: (link: Dialled) => void,
  ): Dialled;

  /** Releases the transport's remaining resources after its listeners and links have closed. */
  protected release(): void {}

  get counters(): Readonly<TransportCounters> {
    return this.settings.counters;
  }

  async listen(address: string, events: LinkEvents): Promise<Listener> {
    const target = this.#parse(address, true);
    this.#assertOpen();
    const host = target.scheme === 'ipc' ? '' : await numericHost(target.host);
    if (host === undefined) {
      throw new TrunklineError('ADDRESS_INVALID', `cannot listen on "${address}": the host name cannot be resolved`);
    }
    this.#assertOpen();
    const place = target.scheme === 'ipc' ? target : { ...target, host };
    const listener = this.createListener(address, place, events);
    this.#listeners.add(listener);
    await bind(
      address,
      target,
      listener,
      () => this.#assertOpen(),
      () => this.#listeners.delete(listener),
    );
    return listener;
  }

  dial(address: string, events: LinkEvents): Link {
    const target = this.#parse(address, false);
    this.#assertOpen();
    const link = this.createLink(address, target, events, (closed) => this.#links.delete(closed));
    this.#links.add(link);
    return link;
  }

  #parse(text: string, listen: boolean): Address {
    const address = parseAddress(text, { listen });
    if (this.schemes.includes(address.scheme)) return address;
    throw new TrunklineError('ADDRESS_INVALID', `this transport does not support the address "${text}"`);
  }

  protected renewListeners(): void {
    for (const listener of this.#listeners) listener.renew?.();
  }

  /** Closes every listener and link. Never rejects, and resolves at most about one second after the linger time. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    for (const link of this.#links) link.close();
    await Promise.all([
      ...[...this.#listeners].map((listener) => listener.close()),
      ...[...this.#links].map((link) => link.gone()),
    ]);
    this.release();
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw new TrunklineError('CLOSED', 'the transport is closed');
  }
}
