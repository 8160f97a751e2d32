import assert from 'node:assert/strict';
import { test } from 'node:test';
import { format, inspect } from 'node:util';
import { Connection, type Log, silentLog, TrunklineError } from '@trunkline/proto/internal';
import { type Handler, Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { FRONT, MemorySystem } from '../support/memory-system.js';

function raise(value: unknown): never {
  throw value;
}

const revoked = Proxy.revocable({}, {});
revoked.revoke();
const hostile = () => raise(new Error('from a getter'));
const VALUES: readonly unknown[] = [
  undefined,
  null,
  Symbol('odd'),
  Object.create(null),
  revoked.proxy,
  { [inspect.custom]: hostile },
  Object.defineProperty(new Error(), 'message', { get: hostile }),
  Object.assign(new Error(), { message: Symbol('odd') }),
  Object.assign(new TrunklineError('REFUSED'), { message: undefined }),
  Object.assign(new TrunklineError('REFUSED'), { code: 7 }),
  new TrunklineError('EXITED', 'fraction', { exit: 0.5 }),
  new TrunklineError('COMPLETED'),
];

/** Formats its fields, as the default logger does. */
function logTo(lines: string[]): Log {
  const write = (fields: object, message: string) => void lines.push(format(message, fields));
  return { ...silentLog, warn: write, error: write };
}

test("whatever a provider's handler throws, its stream fails and the error is logged", async () => {
  const system = await MemorySystem.start([{ code: '1-999' }]);
  const lines: string[] = [];
  const provider = new Provider({ log: logTo(lines) });
  provider.attach(system.dial({}, system.server.providerNetwork));
  const handlers = VALUES.flatMap((value): Handler[] => [
    () => raise(value),
    async (subscription) => subscription.respond('a') && raise(value),
    async function* () {
      yield 'a';
      raise(value);
    },
    () => ({ toJSON: () => raise(value) }),
    () => new Proxy({}, { has: () => raise(value) }),
  ]);
  const client = system.client();
  const ends: string[] = [];
  for (const [index, handler] of handlers.entries()) {
    provider.provide(index + 1, handler);
    client.subscribe(index + 1, {}, () => {}).on('end', ({ code }) => ends.push(code));
  }
  await system.advance(1000);
  assert.equal(ends.length, handlers.length);
  assert.deepEqual(new Set(ends), new Set(['HANDLER_FAILED', 'BODY_INVALID']));
  assert.deepEqual([lines.length, provider.subscriptions], [handlers.length, 0]);
});

test('subscribers, consumers, cleanup functions and token functions survive any thrown value', async () => {
  const system = await MemorySystem.start([
    { code: 1, linger: '0s' },
    { code: 2, kind: 'queue', storage: 'memory' },
  ]);
  const provider = system.provider();
  for (const value of VALUES) {
    const log = { ...silentLog, error: () => raise(value) };
    const client = new Client(system.dial(), { log });
    const provided = provider.provide(1, (subscription) => subscription.respond('a') && (async () => raise(value)));
    let calls = 0;
    const fail = async () => {
      calls++;
      return raise(value);
    };
    client.subscribe(1, {}, fail).on('status', fail);
    client.consume(2, { group: null }, fail);
    client.consume(2, { group: null }, () => ++calls && revoked.proxy);
    const context = system.server.runtime.context();
    const connection = new Connection({
      context,
      transport: system.server.network,
      addresses: [FRONT],
      token: fail,
      log: silentLog,
    });
    const waiting = new Client(connection);
    await system.settle();
    void provider.publish(2, 'a');
    await system.advance(100);
    assert.ok(calls >= 5, `${calls} calls`);
    assert.equal(client.state, 'connected');
    void Promise.all([client.close(), waiting.close(), provided.withdraw()]);
    await system.advance(100);
  }
});
