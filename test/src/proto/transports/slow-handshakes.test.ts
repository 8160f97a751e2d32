import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { HandshakeTimeout } from '../../../../proto/dist/transports/reconnect.js';
import { until } from '../../support/wait.js';
import { anyPort, type Kind, Record, testKinds, transport } from './record.js';

/** Starts a listener that answers each connection only after the link's initial timeout. */
async function slowListener(t: TestContext, kind: Kind) {
  const url = new URL((await transport(t, kind).listen(anyPort(kind), new Record())).address);
  const port = Number(url.port);
  const proxy = createServer((socket) => {
    socket.on('error', () => {});
    const timer = setTimeout(() => pipeline(socket, connect(port, '127.0.0.1'), socket, () => {}), 400);
    t.after(() => {
      clearTimeout(timer);
      socket.destroy();
    });
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  t.after(() => proxy.close());
  url.port = String((proxy.address() as AddressInfo).port);
  const client = new Record();
  const dialling = transport(t, kind, { connectTimeoutMs: 100, handshakeTimeoutMs: 50, reconnectMaxMs: 5 });
  return { client, dial: () => dialling.dial(url.href, client) };
}

testKinds('waits longer after each handshake that timed out, until a slow listener answers', async (t, kind) => {
  const { client, dial } = await slowListener(t, kind);
  dial();
  await until(() => client.up, 'the link is up');
});

testKinds('a new link waits for its handshake as long as it is told to', async (t, kind) => {
  const { client, dial } = await slowListener(t, kind);
  const link = dial();
  link.extendHandshake!(20_000);
  await until(() => client.up || link.trouble === 'handshake timed out', 'the handshake ends');
  assert.deepEqual(client.eventLog, ['up']);
});

test('a connection that is never answered costs at most 8 seconds, unless the configured timeout is longer', () => {
  const waits = (initialMs: number) => {
    const timeout = new HandshakeTimeout(initialMs);
    return Array.from({ length: 4 }, () => {
      timeout.expired();
      return timeout.ms;
    });
  };
  assert.deepEqual(waits(2000), [4000, 8000, 8000, 8000]);
  assert.deepEqual(waits(30_000), [30_000, 30_000, 30_000, 30_000]);
});
