// The build checks the types: it fails if a line after `@ts-expect-error` compiles.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import type { ServiceTypes } from '@trunkline/proto/internal';
import { bind, connect as connectProvider, type Provider, response, type TypedProvider } from '@trunkline/publisher';
import { Client, command, connect, type Message, type TypedClient } from '@trunkline/subscriber';
import { quiet } from '../support/in-process-daemon.js';

interface Services {
  1: { params: { symbol: string; depth?: number }; body: { price: number } };
  2: { body: string };
  3: { body: { order: number } };
}

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
const services = [{ code: '1-2' }, { code: 3, kind: 'queue' as const, storage: 'memory' as const }];

test('typed clients and providers exchange the declared params and bodies', async () => {
  await using daemon = await Daemon.start({ configuration: { services } });
  await using provider = await connectProvider<Services>(daemon.address, quiet);
  await using client = await connect<Services>(daemon.address, quiet);
  provider.provide(1, async ({ params }) => ({ price: params.symbol.length }));
  provider.provide(2, (subscription) => subscription.respond('text', { final: true }));
  const params = { symbol: 'ACME' };
  const numbers: number[] = [(await client.request(1, { params })).json().price];
  for await (const message of client.subscribe(1, { params })) numbers.push(message.json().price);
  await provider.publish(3, { order: 7 });
  for await (const message of client.consume(3, { group: null, start: 'earliest' })) {
    numbers.push(message.json().order);
    break;
  }
  assert.deepEqual([numbers, (await client.request(2)).text()], [[4, 4, 7], 'text']);
});

test('without a type argument, the clients have their usual types', async () => {
  await using daemon = await Daemon.start({ configuration: { services } });
  await using client = await connect(daemon.address, quiet);
  await using provider = await connectProvider(daemon.address, quiet);
  const same: [
    Same<typeof client, Client>,
    Same<typeof provider, Provider>,
    Same<Awaited<ReturnType<typeof connect>>, Client>,
    Same<Awaited<ReturnType<typeof connectProvider | typeof bind>>, Provider>,
  ] = [true, true, true, true];
  provider.provide(1, ({ params }) => params);
  assert.deepEqual((await client.request(1, { params: same })).json(), same);
});

/** A released subclass may have a member of this name. */
class Terminal extends Client {
  command = 'ls';
}

export async function commandTypes(client: TypedClient<Services>, plain: Client, subclass: Terminal, code: number) {
  const price: number = (await command(client, 1, { params: { symbol: 'ACME' }, execution: undefined })).json().price;
  await command(client, 2);
  // @ts-expect-error unknown code
  await command(client, 4);
  // @ts-expect-error missing params
  await command(client, 1);
  // @ts-expect-error wrong params
  await command(client, 1, { params: { symbol: 1 } });
  await command(subclass, code);
  const untyped = await command(plain, code, { params: price });
  return true satisfies Same<typeof untyped, Message>;
}

export function subscriberTypes(client: TypedClient<Services>): Client {
  const params = { symbol: 'ACME' };
  client.subscribe(2).on('status', ({ state }) => state.length);
  client
    .subscribe(1, { params, start: 'live' }, (message) => message.json().price)
    .on('message', (message) => message.json().price);
  client.run({ code: 1, params, onMessage: (message) => message.json().price });
  // @ts-expect-error unknown code
  client.subscribe(4);
  // @ts-expect-error unknown code
  client.consume(4, { group: null });
  // @ts-expect-error missing options
  client.subscribe(1);
  // @ts-expect-error missing params
  void client.request(1, {});
  // @ts-expect-error missing params
  client.run({ code: 1, onMessage: () => {} });
  // @ts-expect-error misspelt param
  client.subscribe(1, { params: { symbol: 'ACME', dept: 1 } });
  // @ts-expect-error wrong param type
  void client.request(1, { params: { symbol: 1 } });
  // @ts-expect-error the service has no params
  client.subscribe(2, { params });
  // @ts-expect-error unknown field of the body
  client.subscribe(1, { params }, (message) => message.json().size);
  // @ts-expect-error unknown field of the body
  client.consume(3, { group: null }, (message) => message.json().price);
  // @ts-expect-error a text body is not JSON
  client.subscribe(2, {}, (message) => message.json().length);
  return client;
}

export async function providerTypes(provider: TypedProvider<Services>): Promise<Provider> {
  provider.provide(1, (subscription) => {
    subscription.respond('{"price":1}', { json: true });
    subscription.respond(undefined, { key: 'a', removed: true });
  });
  provider.provide(1, async () => () => {});
  provider.provide({ from: 10, to: 20 }, ({ params }) => params);
  await provider.publishMany(3, [{ body: { order: 1 }, key: 'a' }]);
  // @ts-expect-error unknown code
  provider.provide(4, () => {});
  // @ts-expect-error unknown param
  provider.provide(1, ({ params }) => void params.account);
  // @ts-expect-error wrong body
  provider.provide(1, (subscription) => subscription.respond({ price: '1' }));
  // @ts-expect-error missing body
  provider.provide(1, (subscription) => subscription.respond());
  // @ts-expect-error wrong final response
  provider.provide(1, async () => ({ price: '1' }));
  // @ts-expect-error wrong body
  await provider.publish(3, { price: 1 });
  // @ts-expect-error wrong body
  await provider.publishMany(3, [{ body: 7 }]);
  // @ts-expect-error unknown code
  await (await bind<Services>('tcp://127.0.0.1:0')).publish(4, { order: 1 });
  return provider;
}

export async function tableAndGeneratorTypes(client: TypedClient<Services>, provider: TypedProvider<Services>) {
  const params = { symbol: 'ACME' };
  const prices: ReadonlyMap<string, { price: number }> = client.table(1, params);
  const texts: ReadonlyMap<string, string> = client.table(2, undefined, { decode: (message) => message.text() });
  // @ts-expect-error missing params
  client.table(1);
  provider.provide(1, async function* ({ params }) {
    yield { price: params.symbol.length };
    yield response({ price: 1 }, { key: 'a' });
    yield response(undefined, { key: 'a', removed: true });
  });
  // @ts-expect-error wrong body
  provider.provide(1, async function* () {
    yield response({ price: '1' }, { key: 'a' });
  });
  return [prices, texts];
}

export const wrappers: [typeof connect, typeof connectProvider, typeof connectProvider, typeof bind] = [
  (target, options) => connect(target, { name: 'billing', ...options }),
  (target, options) => connectProvider(target, { name: 'billing', ...options }),
  async (target, options = {}) => {
    const provider = await connectProvider(target, options);
    provider.on('error', () => options.name);
    return provider;
  },
  (...args) => bind(...args),
];

export const open = <Mine extends ServiceTypes<Mine>>(address: string): Promise<TypedClient<Mine>> =>
  connect<Mine>(address);
export const instantiated: Same<ReturnType<typeof connect<Services>>, Promise<TypedClient<Services>>> = true;

export async function untypedResults(address: string, addresses: readonly string[]): Promise<unknown> {
  const [one, literal, list] = await Promise.all([connect(address), connect('ipc://a'), connect(addresses)]);
  const [shared, bound] = await Promise.all([connectProvider(one.connection), bind(address)]);
  const clients: Same<[typeof one, typeof literal, typeof list], [Client, Client, Client]> = true;
  const providers: Same<[typeof shared, typeof bound], [Provider, Provider]> = true;
  for (const either of [connect, connectProvider]) await (await either(address, { name: 'a' })).close();
  return [clients, providers];
}
