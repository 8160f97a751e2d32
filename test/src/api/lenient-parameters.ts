// Compiled and never run. `option-types.test.ts` repeats the check with TypeScript 5.
import { type CommandConfiguration, Daemon } from '@trunkline/dispatcher';
import { ZmqTransport } from '@trunkline/proto/internal/node';
import { bind, Provider, response, type TypedProvider } from '@trunkline/publisher';
import { Client, type ConnectOptions, connect, type Lenient, type TypedClient } from '@trunkline/subscriber';
import { TrunklineProvider, typedHooks, useEvents, useTable, useValue } from '@trunkline/subscriber/react';

interface Services {
  1: { params: { id: number }; body: { price: number } };
}

export function connections(client: Client, daemon: Daemon, key: string | undefined): void {
  const options: Lenient<ConnectOptions> = { token: key, curve: { serverKey: 'a', publicKey: key } };
  void connect('a', options);
  void bind('a', {
    curve: { publicKey: 'a', secretKey: 'b', allowedKeys: undefined },
    limits: { patience: undefined },
  });
  void new Client(client.connection, { log: undefined });
  new Provider({ dispose: undefined }).host(client.connection.context, { maxSessions: undefined });
  void new ZmqTransport({ lingerMs: undefined });
  void Daemon.start({ file: 'a', log: undefined });
  void daemon.planReload({ discard: undefined });
  // @ts-expect-error A required field stays required.
  void connect('a', { curve: { serverKey: key } });
  // @ts-expect-error
  void Daemon.start({ configuration: { services: [{ code: undefined }] } });
  // @ts-expect-error
  void connect('a', { limits: { heartbaet: 1 } });
}

export function clients(client: Client, typed: TypedClient<Services>): void {
  const params = { id: 1 };
  client.subscribe(1, { start: { after: 1, epoch: undefined } });
  client.run({ code: 1, options: { filter: undefined }, onMessage: (message) => message.text() });
  client
    .table(1, params, { rate: undefined, decode: (message) => message.text() })
    .get('a')
    ?.toUpperCase();
  void typed.request(1, { params, execution: undefined, trace: { traceparent: undefined } });
  typed.subscribe(1, { params, filter: undefined });
  typed.consume(1, { group: null, window: undefined });
  // @ts-expect-error `group` is required.
  typed.consume(1, { group: undefined });
  // @ts-expect-error
  client.consume(1, {}, () => {});
  // @ts-expect-error
  client.consume(1);
  typed.table(1, params, { decode: undefined }).get('a')?.price.toFixed();
  typed.run({ code: 1, params, options: undefined, onMessage: (message) => message.json().price });
}

export function providers(provider: TypedProvider<Services>, tag: string | undefined): void {
  const body = { price: 1 };
  provider.provide(1, ({ respond, end }) => respond(body, { tag }) && end({ message: tag }));
  provider.provide(1, () => response(body, { tag }));
  provider.provideTable(1, (table) => table.set('a', body, { tag }));
  void provider.publish(1, body, { tag });
  void provider.publishMany(1, [{ body, tag }], { timeoutMs: undefined });
}

export function components(): void {
  TrunklineProvider({ token: undefined, limits: { heartbeat: undefined } });
  useTable(1, 0, { enabled: undefined, decode: (message) => message.text() }).rows satisfies ReadonlyMap<
    string,
    string
  >;
  useValue(1, 0, { filter: undefined, decode: (message) => message.text() }).value?.toUpperCase();
  useEvents(1, 0, () => {}, { start: undefined });
  const hooks = typedHooks<Services>();
  hooks.useValue(1, { id: 1 }, { enabled: undefined }).value?.price.toFixed();
  hooks.useEvents(1, { id: 1 }, ({ price }) => price, { enabled: undefined });
}

export function commands(configuration: CommandConfiguration): void {
  void Daemon.start({ configuration });
  void Daemon.start({ configuration: { services: [{ code: 1, serves: 'commands', deadline: '5s' }] } });
}
