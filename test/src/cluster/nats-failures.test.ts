// A failed attempt to connect to NATS is logged with its cause, and leaves nothing behind.
import assert from 'node:assert/strict';
import dns from 'node:dns';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, Socket } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { BucketVisit } from '../../../dispatcher/dist/cluster/nats/bucket-visit.js';
import { NatsConnection, type NatsOptions } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { configure } from '../support/memory-dispatcher.js';
import { NatsServer } from '../support/nats-server.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const NATS = requires('nats-server');
const TLS_GREETING = 'INFO {"tls_required":true}\r\n';
const fileOf = (name: string) => join(repository, 'test/fixtures/tls', name);
const tlsBlock = (name: string, more = '') =>
  `tls { cert_file: "${fileOf(name)}.pem", key_file: "${fileOf(name)}.key", timeout: 30, ${more} }`;

function open(t: TestContext, servers: string[], options: Partial<NatsOptions> = {}) {
  const warnings: string[] = [];
  const repeats: string[] = [];
  const into = (list: string[]) => (fields: object) => void list.push((fields as { reason: string }).reason);
  const log = { ...silentLog, warn: into(warnings), debug: into(repeats) };
  const connection = new NatsConnection({ servers, lease: 2500, ...options }, 'test', 'a', log);
  t.after(() => connection.close());
  const logged = (cause: RegExp) => until(() => warnings.some((text) => cause.test(text)), `the log has ${cause}`);
  const up = () => until(() => connection.client !== undefined, 'the connection is up');
  return { connection, warnings, repeats, logged, up };
}

async function listen(t: TestContext, accept: (socket: Socket) => void) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on('error', () => {}).resume());
    listener.accept(socket);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const drop = () => {
    for (const socket of sockets) socket.destroy();
  };
  const listener = { url: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`, sockets, accept, drop };
  t.after(() => {
    server.close();
    drop();
  });
  return listener;
}

const forwardTo = (server: NatsServer) => (socket: Socket) => {
  const onward = connect(server.port, '127.0.0.1').on('error', () => socket.destroy());
  socket
    .on('close', () => onward.destroy())
    .pipe(onward)
    .pipe(socket);
};

for (const [kind, settings, cause] of [
  ['an untrusted certificate', tlsBlock('two'), /self.signed certificate/],
  ['a missing client certificate', tlsBlock('one', 'verify: true'), /alert.*certificate/],
  ['a server without TLS', '', /does not support 'tls'/],
  ['a missing password', `${tlsBlock('one')}\nauthorization { user: u, password: p }`, /Authorization Violation/],
] as const) {
  test(`logs ${kind} at the first connection and at a reconnect`, NATS, async (t) => {
    await using good = await NatsServer.start(tlsBlock('one'));
    await using bad = await NatsServer.start(settings);
    const proxy = await listen(t, forwardTo(bad));
    const { warnings, logged, up } = open(t, [proxy.url], { tls: { caFile: fileOf('one.pem') } });
    await logged(cause);
    proxy.accept = forwardTo(good);
    await up();
    warnings.length = 0;
    proxy.accept = forwardTo(bad);
    proxy.drop();
    await logged(cause);
  });
}

test('logs that a server is full', NATS, async (t) => {
  await using server = await NatsServer.start('max_connections: 1');
  await open(t, [server.url], { lease: 100_000 }).up();
  await open(t, [server.url]).logged(/maximum connections/);
});

test('warns once for each server and cause', async (t) => {
  const closing = await listen(t, (socket) => socket.end());
  const other = await listen(t, (socket) => socket.write('220 mail\r\n'));
  const servers = [
    closing.url,
    other.url,
    `nats://127.0.0.1:${await freePort()}`,
    other.url.replace('127.0.0.1', 'localhost'),
  ];
  t.mock.method(dns, 'lookup', (_: string, __: object, done: (error: Error) => void) => done(new Error('ENOTFOUND')));
  const { warnings, repeats } = open(t, servers, { lease: 100_000 });
  await until(() => repeats.length >= servers.length, 'each server has failed again');
  assert.deepEqual(warnings.toSorted(), [
    'ENOTFOUND',
    'connection refused',
    'the server closed the connection during the handshake',
    'unexpected response from server',
  ]);
});

test('a command that reads the leases names the cause in its error', async (t) => {
  const nats = [`nats://127.0.0.1:${await freePort()}`];
  const { cluster } = configure([], { cluster: { name: 'test', node: 'a', nats } });
  const visit = new BucketVisit({ ...cluster!, lease: 200 });
  t.after(() => visit.close());
  await until(async () => /connection refused/.test(`${await visit.load().catch(String)}`), 'the error has the cause');
});

for (const [stage, greeting] of Object.entries({ greeting: '', 'TLS handshake': TLS_GREETING })) {
  test(`closes the socket of an attempt that times out in the ${stage}`, async (t) => {
    const { url, sockets } = await listen(t, (socket) => socket.write(greeting));
    await open(t, [url], { lease: 250 }).logged(/timeout/);
    await until(() => sockets.length > 2 && sockets.slice(0, 2).every(({ closed }) => closed), 'the sockets close');
  });
}

test('closes the socket of an attempt that times out in the TCP handshake', async (t) => {
  const url = `nats://127.0.0.1:${await freePort()}`;
  const { mock } = t.mock.method(Socket.prototype, 'connect', function (this: Socket) {
    return this;
  });
  await open(t, [url], { lease: 250 }).logged(/timeout/);
  assert.ok((mock.calls[0]!.this as Socket).destroyed);
});

test('closes the socket of a pending reconnect with the connection', NATS, async (t) => {
  await using server = await NatsServer.start();
  const proxy = await listen(t, forwardTo(server));
  const { connection, up } = open(t, [proxy.url], { lease: 600_000 });
  await up();
  proxy.accept = () => {};
  proxy.drop();
  await until(() => proxy.sockets.length === 2, 'the client reconnects');
  await connection.close();
  await until(() => proxy.sockets[1]!.closed, 'the socket closes');
});

test('survives resets between the greeting and the TLS handshake', async (t) => {
  const { url, sockets } = await listen(t, (socket) => {
    socket.write(TLS_GREETING);
    // The client reads the greeting in the next turn of the event loop.
    setImmediate(() => setImmediate(() => socket.resetAndDestroy()));
  });
  await open(t, [url], { tls: { caFile: fileOf('one.pem') } }).logged(/ECONNRESET|EPIPE/);
  await until(() => sockets.length > 3, 'the client keeps trying');
});

test('rereads the TLS files for each attempt', NATS, async (t) => {
  await using server = await NatsServer.start(tlsBlock('one', `verify: true, ca_file: "${fileOf('two.pem')}"`));
  const folder = temporaryFolder(t);
  const tls = { caFile: join(folder, 'ca'), certificateFile: join(folder, 'cert'), keyFile: join(folder, 'key') };
  const install = (authority: string, own: string) => {
    copyFileSync(fileOf(`${authority}.pem`), tls.caFile);
    copyFileSync(fileOf(`${own}.pem`), tls.certificateFile);
    copyFileSync(fileOf(`${own}.key`), tls.keyFile);
  };
  const { logged, up } = open(t, [server.url], { tls });
  await logged(/cert doesn't exist/);
  install('two', 'one');
  await logged(/self.signed certificate/);
  install('one', 'two');
  await up();
});

test('stays with a server while a message arrives slowly, and logs when it goes silent', NATS, async (t) => {
  await using server = await NatsServer.start();
  const proxy = await listen(t, forwardTo(server));
  const { connection, warnings, logged, up } = open(t, [proxy.url], { lease: 1500 });
  await up();
  warnings.length = 0;
  const socket = proxy.sockets.at(-1)!.unpipe();
  socket.write('MSG slow 1 100000\r\n');
  let pings = 0;
  for await (const { type } of connection.client!.status()) {
    if (type === 'disconnect' || (type === 'ping' && ++pings > 5)) break;
    socket.write('x');
  }
  assert.deepEqual(warnings, []);
  await logged(/does not answer pings/);
});

test('checks a discovered IP address against the host name of the previous server', NATS, async (t) => {
  const routes = [await freePort(), await freePort()];
  const start = (name: string, index: number) => {
    const cluster = `name: n, listen: "127.0.0.1:${routes[index]}", routes: ["nats://127.0.0.1:${routes[1 - index]}"]`;
    return NatsServer.start(`server_name: ${name}\n${tlsBlock(name)}\ncluster { ${cluster} }`);
  };
  await using listed = await start('one', 0);
  const caFile = join(temporaryFolder(t), 'ca.pem');
  writeFileSync(caFile, ['one.pem', 'address.pem'].map((name) => readFileSync(fileOf(name))).join('\n'));
  const url = `tls://localhost:${listed.port}`;
  const partial = open(t, [url], { tls: { caFile } });
  // The client ignores the addresses in the unencrypted greeting, so it discovers a server that joins later.
  await partial.up();
  await using discovered = await start('address', 1);
  await until(() => partial.connection.client?.info?.connect_urls?.length === 2, 'the second server is advertised');
  const complete = open(t, [url, discovered.url], { tls: { caFile } });
  await listed.kill();
  await partial.logged(/Host: localhost\. is not/);
  await until(() => complete.connection.client?.info?.server_name === 'address', 'a listed server is accepted');
});
