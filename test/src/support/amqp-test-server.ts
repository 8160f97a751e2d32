import type { TestContext } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { ANYBODY } from '../../../dispatcher/dist/access/access.js';
import type { AmqpSettings } from '../../../dispatcher/dist/amqp/connection/connection-settings.js';
import { AmqpListener } from '../../../dispatcher/dist/amqp/connection/listener.js';
import type { AmqpDefinition } from '../../../dispatcher/dist/routing/configuration.js';
import { MemoryBroker } from '../dispatcher/amqp/memory-broker.js';
import { RawClient } from '../dispatcher/amqp/raw-client.js';
import { openLogins } from './amqp-logins.js';

/** An AMQP listener on a free port, backed by a fake in-memory broker. Password logins succeed only for `guest`. */
export class AmqpTestServer {
  private readonly clients: RawClient[] = [];

  private constructor(
    readonly broker: MemoryBroker,
    readonly listener: AmqpListener,
  ) {}

  static async open(
    context: TestContext,
    definition: Partial<AmqpDefinition> = {},
    settings: Partial<AmqpSettings> = {},
  ): Promise<AmqpTestServer> {
    const broker = new MemoryBroker();
    const listener = await AmqpListener.listen(
      { address: '127.0.0.1:0', tls: undefined, ifTaken: 'fail', codes: { from: 1, to: 2 }, ...definition },
      {
        broker,
        ...openLogins(nodeContext({ name: 'test' }), Date.now),
        log: silentLog,
        version: '0.0.0',
        maxMessage: 1_000_000,
        logIn: async ({ user, password, mechanism }) => {
          if (mechanism !== 'EXTERNAL' && (user !== 'guest' || password !== 'guest')) return undefined;
          return { name: user, principal: ANYBODY };
        },
        ...settings,
      },
    );
    const server = new AmqpTestServer(broker, listener);
    context.after(() => {
      // A raw client does not answer `connection.close`, so the listener would wait for its timeout.
      for (const { socket } of server.clients) socket.destroy();
      return listener.close();
    });
    return server;
  }

  get port(): number {
    return Number(/:(\d+)$/.exec(this.listener.addresses[0]!)![1]);
  }

  get url(): string {
    return `amqp://127.0.0.1:${this.port}`;
  }

  async client(context: TestContext, capabilities: readonly string[] = []): Promise<RawClient> {
    const client = await RawClient.open(this.port, capabilities);
    this.clients.push(client);
    context.after(() => client.socket.destroy());
    return client;
  }
}
