// The versions that peers report in HELLO and WELCOME, on an in-memory network. An empty version stands for 1.x.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher';
import { dispatcherVersion } from '@trunkline/dispatcher/internal/cli';
import { Connection, PRODUCT_VERSION, silentLog, type TrunklineError } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher';
import { Client } from '@trunkline/subscriber';
import { configure, noHandlers } from '../support/memory-dispatcher.js';
import { MemoryNetwork, MemoryRuntime } from '../support/memory-link.js';

const [A, B] = ['tcp://127.0.0.1:1', 'tcp://127.0.0.2:1'];
const tooOld = (address: string, version = '1.x') =>
  `the dispatcher at ${address} runs Trunkline ${version}, but this process runs ${PRODUCT_VERSION}: upgrade the dispatcher first`;

class World {
  readonly runtime = new MemoryRuntime();
  readonly network = new MemoryNetwork(this.runtime);
  readonly logged: string[] = [];

  context(version = PRODUCT_VERSION) {
    return { ...this.runtime.context(), version };
  }

  async dispatcher(address: string, version: string, services: object[] = [{ code: 1 }]): Promise<Dispatcher> {
    const configuration = configure(services, { listen: [address] });
    const note = (fields: object, message: string) => void this.logged.push(`${message} ${JSON.stringify(fields)}`);
    const log = { ...silentLog, warn: note, error: note };
    const context = this.context(version);
    const dispatcher = new Dispatcher({ context, transport: this.network, configuration, handlers: noHandlers, log });
    await dispatcher.start();
    await this.runtime.settle();
    return dispatcher;
  }

  async replace(dispatcher: Dispatcher, address: string, version: string): Promise<Dispatcher> {
    await Promise.all([dispatcher.stop(), this.runtime.advance(5000)]);
    const next = await this.dispatcher(address, version);
    await this.runtime.advance(30_000);
    return next;
  }

  connect(addresses: string[], version?: string): Connection {
    return new Connection({ context: this.context(version), transport: this.network, addresses, log: silentLog });
  }
}

test('the handshake reports the version of the packages', () => {
  assert.equal(PRODUCT_VERSION, dispatcherVersion);
});

test('a client refuses a dispatcher of an older major version, and names both versions', async () => {
  for (const [reported, shown] of [
    ['', '1.x'],
    ['1.9.0', '1.9.0'],
    ['unknown', 'unknown'],
  ] as const) {
    const world = new World();
    const dispatcher = await world.dispatcher(A, reported);
    const connection = world.connect([A]);
    const refusal = { code: 'VERSION_UNSUPPORTED', message: tooOld(A, shown), retryable: false };
    await assert.rejects(Promise.all([connection.ready(), world.runtime.settle()]), refusal);
    await assert.rejects(Promise.all([connection.ready(), world.runtime.advance(5000)]), refusal);
    await world.runtime.settle();
    assert.equal(dispatcher.host.size, 0);
  }
});

test('other minor versions, a newer dispatcher and a client without a version are accepted', async () => {
  for (const [client, dispatcher] of [
    ['2.0.0', '2.7.1'],
    ['2.7.1', '2.0.0-dev'],
    ['2.0.0', '10.0.0'],
    ['', '2.0.0'],
  ] as const) {
    const world = new World();
    const { host } = await world.dispatcher(A, dispatcher);
    const connection = world.connect([A], client);
    await world.runtime.settle();
    assert.deepEqual([connection.state, connection.session?.peerVersion], ['open', dispatcher]);
    assert.equal([...host.all()][0]?.peerVersion, client || '1.x');
  }
});

test('a client with several addresses uses one that is new, and fails only if all are old', async () => {
  const world = new World();
  await world.dispatcher(A, '');
  const other = await world.dispatcher(B, PRODUCT_VERSION);
  const connection = world.connect([A, B]);
  await Promise.all([connection.ready(), world.runtime.advance(1000)]);
  assert.equal(connection.address, B);
  await world.replace(other, B, '');
  await assert.rejects(Promise.all([world.connect([A, B]).ready(), world.runtime.advance(1000)]), {
    message: tooOld(B),
  });
});

test('a running client reports a rollback once, and reconnects when it is undone', async () => {
  const world = new World();
  const first = await world.dispatcher(A, PRODUCT_VERSION);
  const client = new Client(world.connect([A]));
  const errors: TrunklineError[] = [];
  client.on('error', (error) => errors.push(error));
  await world.runtime.settle();
  const old = await world.replace(first, A, '');
  assert.deepEqual([client.state, errors.map(({ message }) => message)], ['disconnected', [tooOld(A)]]);
  await world.replace(old, A, PRODUCT_VERSION);
  assert.deepEqual([client.state, errors.length], ['connected', 1]);
});

test('a provider that listens refuses an older dispatcher, and both report it', async () => {
  const world = new World();
  const provider = new Provider();
  const errors: string[] = [];
  provider.on('error', ({ code }) => errors.push(code));
  await world.network.listen(B, provider.host(world.context()));
  await world.dispatcher(A, '', [{ code: 1, providers: [B] }]);
  await world.runtime.advance(30_000);
  assert.deepEqual([provider.state, errors], ['disconnected', ['VERSION_UNSUPPORTED']]);
  assert.match(world.logged.join('\n'), /runs Trunkline 1\.x, but this process runs 2\./);
});

test('a dispatcher connects to a provider without a version', async () => {
  const world = new World();
  const provider = new Provider();
  await world.network.listen(B, provider.host(world.context('')));
  await world.dispatcher(A, PRODUCT_VERSION, [{ code: 1, providers: [B] }]);
  assert.equal(provider.state, 'connected');
});

test('the callers at an edge learn that its upstream dispatcher is too old', async () => {
  const world = new World();
  await world.dispatcher(A, '');
  await world.dispatcher(B, PRODUCT_VERSION, [{ code: 1, providers: [{ address: A, kind: 'dispatcher' }] }]);
  const call = new Client(world.connect([B])).request(1, { timeoutMs: 3000 });
  const failure = assert.rejects(call, /no provider for service 1: the upstream dispatcher has an older major version/);
  await world.runtime.advance(4000);
  await failure;
});
