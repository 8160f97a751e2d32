import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { askForDeclaration, declarationOf } from '@trunkline/publisher/internal';
import { command } from '@trunkline/subscriber/core';
import { MemoryDispatcher } from '../support/memory-dispatcher.js';
import { BACK, MemorySystem, record } from '../support/memory-system.js';

const reporter = () => askForDeclaration((argument: object) => declarationOf(argument) ?? 'none');

test('a handler that asks receives the kind of its service', async () => {
  const system = await MemorySystem.start([
    { code: 1, keep: 'last' },
    { code: 2, serves: 'events', keep: { ring: 5 } },
    { code: 3, keep: { ring: 5 } },
    { code: 4 },
    { code: 5, serves: 'calls', deadline: '1s' },
    { code: 7, keep: 'lastPerKey' },
  ]);
  const [provider, client] = [system.provider(), system.client()];
  const seen = new Map<number, string | undefined>();
  const note = askForDeclaration((argument: { code: number }) => void seen.set(argument.code, declarationOf(argument)));
  provider.provide({ from: 1, to: 4 }, note);
  provider.provideCall(5, note);
  provider.provideTable(7, note);
  for (const code of [1, 2, 3, 4, 5, 7]) record(client.subscribe(code));
  await system.settle();
  const kinds = [...seen].sort().map(([, declared]) => declared);
  assert.deepEqual(kinds, ['value', 'events', 'stream', 'stream', 'call', 'table']);
});

test('a provider that has not asked receives no declaration', async () => {
  const server = await MemoryDispatcher.start([{ code: 1, keep: 'last' }]);
  const provider = await server.provider(1);
  (await server.peer()).request(1, 1, { params: 7 });
  await server.settle();
  assert.deepEqual([...provider.take('REQUEST')[0]!.raw], [0x0a, 1, 0x37]);
});

test('a static provider receives the declaration without delay for a request that waited for its session', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'last', providers: [BACK], resendAfter: '30s' }]);
  record(system.client().subscribe(1));
  await system.settle();
  const seen: unknown[] = [];
  const note = (subscription: object) => void seen.push(declarationOf(subscription));
  // The second provider at the address does not ask.
  for (const handler of [askForDeclaration((subscription: object) => note(subscription)), note]) {
    const provider = await system.bind(BACK);
    provider.provide(1, handler);
    await system.advance(10_000);
    await system.killAt(BACK, provider);
  }
  assert.deepEqual(seen, ['value', undefined]);
});

/** Replaces a plain handler with one that asks, while the dispatcher's REQUEST is on its way. */
async function crossing(serves: string) {
  const system = await MemorySystem.start([{ code: 1, serves, deadline: '1m' }]);
  const [provider, client] = [system.provider(), system.client()];
  provider.provideCall({ from: 1, to: 9 }, () => 'plain');
  await system.settle();
  const seen: unknown[] = [];
  const { runtime } = system.server;
  const { tap } = runtime;
  runtime.tap = (from, batch) => {
    tap!(from, batch);
    if (system.wire.filter(({ type }) => type === 'REQUEST').length < 2) return;
    runtime.tap = tap;
    provider.provideCall(
      1,
      askForDeclaration((call) => void seen.push(declarationOf(call))),
    );
  };
  return { system, client, seen };
}

test('a call that crosses the OFFER of a handler that asks is repeated at once, with the declaration', async () => {
  const { system, client, seen } = await crossing('calls');
  const answer = client.request(1);
  await system.settle();
  assert.deepEqual(seen, ['call']);
  await answer;
});

test('a command that crosses the OFFER of a handler that asks fails as not started', async () => {
  const { system, client, seen } = await crossing('commands');
  const failed = assert.rejects(command(client, 1), { code: 'NOT_PROVIDED', retryable: true });
  await system.settle();
  await failed;
  const repeated = command(client, 1);
  await system.settle();
  await repeated;
  assert.deepEqual(seen, ['command']);
});

test('a provider that shares its connection with a client receives the declaration', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'last' }]);
  const client = system.client();
  await system.settle();
  const provider = new Provider();
  provider.attach(client.connection);
  provider.provideCall(1, reporter());
  const answer = client.request(1);
  await system.settle();
  assert.equal((await answer).text(), 'value');
});
