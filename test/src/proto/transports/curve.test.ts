import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { curveKeyPair, z85 } from '@trunkline/proto/internal/node';
import { Context, Router } from 'zeromq';
import { serverSecurity } from '../../../../proto/dist/transports/zmq/curve.js';
import { until } from '../../support/wait.js';
import { echo, numbered, Record, testZmqKinds, transport } from './record.js';

test('z85 encodes the test vector of its specification', () => {
  assert.equal(z85(Buffer.from('864fd26fb559f75b', 'hex')), 'HelloWorld');
});

const server = curveKeyPair();
const known = curveKeyPair();
const unknown = curveKeyPair();

test('accepts an allowed key and carries batches in both directions', async (t) => {
  const record = new Record();
  record.handle = echo;
  const zmq = transport(t, 'zmq', { curve: { ...server, allowedKeys: [known.publicKey] } });
  const { address } = await zmq.listen('tcp://127.0.0.1:0', record);
  const client = new Record();
  const link = transport(t, 'zmq', { curve: { ...known, serverKey: server.publicKey } }).dial(address, client);
  await until(() => client.up, 'the link is up');
  for (let i = 0; i < 200; i++) link.send(numbered(i, 1000));
  await until(() => client.batches.length === 200, 'all batches are echoed');
  assert.deepEqual(client.numbers, [...Array(200).keys()]);
  assert.equal(zmq.counters.refusedHandshakes, 0);
});

test('accepts any client that knows the server key when there is no allowlist', async (t) => {
  const { address } = await transport(t, 'zmq', { curve: server }).listen('tcp://127.0.0.1:0', new Record());
  const client = new Record();
  transport(t, 'zmq', { curve: { ...unknown, serverKey: () => server.publicKey } }).dial(address, client);
  await until(() => client.up, 'the link is up');
});

const refused = {
  'a key that is not on the list': { ...unknown, serverKey: server.publicKey },
  'a wrong server key': { ...known, serverKey: unknown.publicKey },
};

for (const [what, curve] of Object.entries(refused)) {
  test(`reports ${what} once as a refused handshake, and can still be closed`, async (t) => {
    const listening = transport(t, 'zmq', { curve: { ...server, allowedKeys: [known.publicKey] } });
    const { address } = await listening.listen('tcp://127.0.0.1:0', new Record());
    const client = new Record();
    const zmq = transport(t, 'zmq', { reconnectMs: 5, reconnectMaxMs: 10, refusedMs: 10, curve });
    zmq.dial(address, client);
    await until(() => client.eventLog.length > 0, 'the refusal is reported', 3000);
    await until(() => zmq.counters.refusedHandshakes >= 3, 'the link has retried');
    assert.deepEqual(client.eventLog, ['down: handshake refused']);
    assert.ok(listening.counters.refusedHandshakes >= 2);
    await zmq.close();
  });
}

testZmqKinds('reports a client without CURVE once as a refused handshake, and can still be closed', async (t, kind) => {
  for (const allowedKeys of [undefined, [known.publicKey]]) {
    const curve = allowedKeys === undefined ? server : { ...server, allowedKeys };
    const listening = transport(t, 'zmq', { curve });
    const { address } = await listening.listen('tcp://127.0.0.1:0', new Record());
    const client = new Record();
    const plain = transport(t, kind, { reconnectMs: 5, reconnectMaxMs: 10 });
    plain.dial(address, client);
    await until(() => plain.counters.refusedHandshakes >= 3, 'the link has retried');
    assert.deepEqual(client.eventLog, ['down: handshake refused']);
    await until(() => listening.counters.refusedHandshakes >= 2, 'the listener has counted the refusals');
    await plain.close();
  }
});

testZmqKinds('a CURVE client reports a plaintext listener once as a refused handshake and retries', async (t, kind) => {
  const record = new Record();
  const listening = transport(t, kind);
  const { address } = await listening.listen('tcp://127.0.0.1:0', record);
  const client = new Record();
  const curve = { ...known, serverKey: server.publicKey };
  const zmq = transport(t, 'zmq', { curve, reconnectMs: 5, reconnectMaxMs: 10 });
  zmq.dial(address, client);
  await until(() => zmq.counters.refusedHandshakes >= 3, 'the link has retried');
  assert.deepEqual(client.eventLog, ['down: handshake refused']);
  await until(() => listening.counters.refusedHandshakes >= 2, 'the listener has counted the refusals');
  assert.deepEqual([record.eventLog, record.batches], [[], []]);
});

testZmqKinds('counts a handshake timeout as refused and reports it with a separate reason', async (t, kind) => {
  const silent = createServer(() => {});
  silent.listen(0, '127.0.0.1');
  await until(() => silent.listening, 'the unresponsive server is listening');
  t.after(() => silent.close());
  const client = new Record();
  const made = transport(t, kind, { handshakeTimeoutMs: 50 });
  made.dial(`tcp://127.0.0.1:${(silent.address() as { port: number }).port}`, client);
  await until(() => client.eventLog.length > 0, 'the timeout is reported');
  assert.deepEqual(client.eventLog, ['down: handshake timed out']);
  assert.ok(made.counters.refusedHandshakes > 0);
});

test('applies changed keys to new handshakes and keeps existing links', async (t) => {
  const record = new Record();
  record.handle = echo;
  const listening = transport(t, 'zmq', { curve: { ...server, allowedKeys: [known.publicKey] } });
  const { address } = await listening.listen('tcp://127.0.0.1:0', record);
  const [early, late, fresh] = [new Record(), new Record(), new Record()];
  const mine = { ...known, serverKey: server.publicKey };
  const running = transport(t, 'zmq', { curve: mine }).dial(address, early);
  await until(() => early.up, 'the first link is up');
  listening.setCurve({ ...server, allowedKeys: [unknown.publicKey] });
  transport(t, 'zmq', { curve: mine }).dial(address, late);
  transport(t, 'zmq', { curve: { ...unknown, serverKey: server.publicKey } }).dial(address, fresh);
  await until(() => late.eventLog.length > 0 && fresh.up, 'the old key is refused and the new key accepted');
  running.send(numbered(1));
  await until(() => early.batches.length === 1, 'the existing link still works');
  assert.deepEqual([early.eventLog, late.eventLog], [['up'], ['down: handshake refused']]);
});

test('a client connects on the next attempt after changing its keys', async (t) => {
  const listening = transport(t, 'zmq', { curve: { ...server, allowedKeys: [known.publicKey] } });
  const { address } = await listening.listen('tcp://127.0.0.1:0', new Record());
  const client = new Record();
  const zmq = transport(t, 'zmq', { curve: { ...unknown, serverKey: server.publicKey }, reconnectMs: 5 });
  zmq.dial(address, client);
  await until(() => client.eventLog.length > 0, 'refused');
  zmq.setCurve({ ...known, serverKey: server.publicKey });
  await until(() => client.up, 'the link is up');
});

test('a listener with an allowlist rejects all clients while no ZAP handler is running', async (t) => {
  // This socket's context has no ZAP handler.
  const router = new Router({
    ...serverSecurity({ ...server, allowedKeys: [known.publicKey] }),
    linger: 0,
    context: new Context(),
  });
  t.after(() => router.close());
  await router.bind('tcp://127.0.0.1:*');
  const client = new Record();
  const curve = { ...known, serverKey: server.publicKey };
  const zmq = transport(t, 'zmq', { curve, handshakeTimeoutMs: 300 });
  zmq.dial(router.lastEndpoint!, client);
  await until(() => client.eventLog.length > 0, 'the failure is reported');
  assert.notEqual(client.eventLog[0], 'up');
});

test('rejects invalid keys without revealing them in the error', (t) => {
  const wrong = [
    { publicKey: 'short', secretKey: server.secretKey },
    { publicKey: server.publicKey, secretKey: `${server.secretKey.slice(1)}~` },
    { ...server, serverKey: '' },
    { ...server, allowedKeys: [server.publicKey, 'x'] },
  ];
  for (const curve of wrong) {
    assert.throws(
      () => transport(t, 'zmq', { curve }),
      (error: Error & { code?: string }) =>
        error.code === 'OPTION_INVALID' && !error.message.includes(server.secretKey.slice(1, 20)),
    );
  }
  assert.throws(() => transport(t, 'zmq', { curve: server }).dial('tcp://127.0.0.1:1', new Record()), {
    code: 'OPTION_INVALID',
    message: /serverKey for tcp:\/\/127\.0\.0\.1:1/,
  });
  assert.throws(() => transport(t, 'zmq').setCurve(server), { code: 'OPTION_INVALID' });
});
