import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, type Log, type SessionLimits, silentLog } from '@trunkline/proto/internal';
import { configure, noHandlers, RawPeer } from './memory-dispatcher.js';
import { MemoryNetwork, MemoryRuntime } from './memory-link.js';

/** Returns a `providers` entry that relays from the dispatcher at an address. */
export const relayTo = (address: string, more: object = {}) => ({ address, kind: 'dispatcher', ...more });

/** Dispatchers that relay to each other on an in-memory network with a virtual clock. */
export class MemoryRelays {
  readonly runtime = new MemoryRuntime();
  readonly network = new MemoryNetwork(this.runtime);
  readonly dispatchers = new Map<string, Dispatcher>();
  /** Logged errors, by dispatcher address. */
  readonly errors = new Map<string, string[]>();
  /** The messages of the warnings that any dispatcher has logged. */
  readonly warnings: string[] = [];

  async start(address: string, services: object[], more: object = {}): Promise<Dispatcher> {
    const configuration = configure(services, { listen: [address], ...more });
    const { receiveWindow, maxMessageBytes: maxMessage, patience = 0 } = configuration.session;
    const context = this.runtime.context({ receiveWindow, maxMessage, patience }, address);
    const options = { context, transport: this.network, configuration, handlers: noHandlers };
    const dispatcher = new Dispatcher({ ...options, log: this.logOf(address) });
    this.dispatchers.set(address, dispatcher);
    await dispatcher.start();
    await this.settle();
    return dispatcher;
  }

  private logOf(address: string): Log {
    const errors = this.errors.get(address) ?? [];
    this.errors.set(address, errors);
    const ignore = () => {};
    const error = (fields: object, message: string) => void errors.push(`${message} ${JSON.stringify(fields)}`);
    const warn = (_: object, message: string) => void this.warnings.push(message);
    return { debug: ignore, info: ignore, warn, error };
  }

  /** Reloads a dispatcher with a new configuration. */
  async reload(address: string, services: object[], more: object = {}): Promise<void> {
    this.dispatchers.get(address)!.reload(configure(services, { listen: [address], ...more }), noHandlers);
    await this.settle();
  }

  /** Simulates a crash of the dispatcher at an address. That dispatcher must have no outgoing connections. */
  async kill(address: string): Promise<void> {
    this.network.cut(address);
    this.network.forget(address);
    await this.settle();
  }

  async peer(address: string, limits: Partial<SessionLimits> = {}, token = ''): Promise<RawPeer> {
    const peer = new RawPeer(this.runtime, this.network, address, limits, token);
    await this.settle();
    return peer;
  }

  /** Opens a connection for a client or provider of the SDKs. */
  dial(address: string, more: { token?: string } = {}): Connection {
    const { runtime, network } = this;
    return new Connection({
      context: runtime.context(),
      transport: network,
      addresses: [address],
      log: silentLog,
      ...more,
    });
  }

  async provider(address: string, ...codes: number[]): Promise<RawPeer> {
    const provider = await this.peer(address);
    provider.offer(...codes);
    await this.settle();
    return provider;
  }

  settle(): Promise<void> {
    return this.runtime.settle();
  }

  advance(ms: number): Promise<void> {
    return this.runtime.advance(ms);
  }
}
