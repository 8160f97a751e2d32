import type { Handlers } from '@trunkline/dispatcher/internal';
import {
  Connection,
  headerFault,
  OFFSET,
  readU32,
  type SessionLimits,
  silentLog,
  Timer,
  type Transport,
  type TrunklineError,
  typeName,
} from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { ADDRESS, MemoryDispatcher, NODE_SCHEME } from './memory-dispatcher.js';
import type { MemoryLink } from './memory-link.js';

/** Address of the dispatcher. `BACK` is the address of a static provider. */
export const FRONT = ADDRESS;
export const BACK = 'tcp://127.0.0.1:7500';

/**
 * A sent protocol message. `from` is the address for the connecting side, or `from <address>` for the accepting side.
 */
export interface Sent {
  readonly from: string;
  readonly type: string;
  readonly code: number;
}

/** The real dispatcher core and both SDK cores on an in-memory network with a virtual clock. */
export class MemorySystem {
  /** Every message sent to or by a provider or subscriber. */
  readonly wire: Sent[] = [];

  private constructor(readonly server: MemoryDispatcher) {
    server.runtime.tap = (from, batch) => {
      if (from.includes(NODE_SCHEME)) return;
      // Stop at the first invalid header, because some tests send malformed batches.
      for (let at = 0; headerFault(batch, at, batch.length, 2 ** 31) === undefined; at += readU32(batch, at)) {
        this.wire.push({ from, type: typeName(batch[at + OFFSET.type]!), code: readU32(batch, at + OFFSET.code) });
      }
    };
  }

  static async start(services: object[], more: object = {}, handlers?: Handlers): Promise<MemorySystem> {
    return new MemorySystem(await MemoryDispatcher.start(services, more, handlers));
  }

  /** Counts the messages of a type, and optionally of a service code, that one side has sent. */
  sent(from: string, type: string, code?: number): number {
    return this.wire.filter(
      (each) => each.from === from && each.type === type && (code === undefined || each.code === code),
    ).length;
  }

  dial(limits: Partial<SessionLimits> = {}, transport: Transport = this.server.network): Connection {
    const context = this.server.runtime.context(limits);
    return new Connection({ context, transport, addresses: [FRONT], log: silentLog });
  }

  client(limits: Partial<SessionLimits> = {}): Client {
    return new Client(this.dial(limits));
  }

  /** Creates a provider that connects to the dispatcher. */
  provider(limits: Partial<SessionLimits> = {}): Provider {
    const provider = new Provider();
    provider.attach(this.dial(limits, this.server.providerNetwork));
    return provider;
  }

  /** Creates a provider that listens at a static address. */
  async bind(address: string): Promise<Provider> {
    const provider = new Provider();
    await this.server.network.listen(address, provider.host(this.server.runtime.context()));
    return provider;
  }

  /**
   * Simulates the crash of a client process. If `told` is true the connection breaks, and otherwise the connection goes
   * silent.
   */
  kill(connection: Connection, told = true): void {
    const link = connection.session?.link as MemoryLink | undefined;
    if (link !== undefined) {
      if (told) link.cut();
      else link.dropping = true;
    }
    void connection.close();
  }

  /** Simulates the crash of a static provider. */
  async killAt(address: string, provider: Provider): Promise<void> {
    this.server.network.cut(address);
    this.server.network.forget(address);
    await this.settle();
    await provider.close();
  }

  settle(): Promise<void> {
    return this.server.settle();
  }

  advance(ms: number): Promise<void> {
    return this.server.advance(ms);
  }

  /** Waits for `ms` on the virtual clock. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.server.runtime.timers.start(new Timer({ onTimer: () => resolve() }), ms);
    });
  }
}

/** Records a subscription's states, gaps, ends, errors and message bodies as strings, in order. */
export function record(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('status', ({ state }) => state !== 'ended' && lines.push(state));
  subscription.on('gap', ({ count, reason }) => lines.push(`gap ${count} ${reason}`));
  subscription.on('end', ({ code }) => lines.push(`end ${code}`));
  subscription.on('error', ({ code }: TrunklineError) => lines.push(`error ${code}`));
  subscription.on('message', (message) => lines.push(message.text()));
  return lines;
}
