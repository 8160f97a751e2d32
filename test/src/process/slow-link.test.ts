import assert from 'node:assert/strict';
import { createServer, connect as dial, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon } from '../support/in-process-daemon.js';

/** Message size in bytes. The link forwards `PIECE` bytes at a time and then pauses for `PAUSE` milliseconds. */
const BYTES = 1_000_000;
const PIECE = 16_384;
const PAUSE = 50;

/** Forwards data in small pieces, so that a large message takes longer than three heartbeats. */
async function trickle(from: Socket, to: Socket): Promise<void> {
  try {
    for await (const chunk of from as AsyncIterable<Buffer>) {
      for (let at = 0; at < chunk.length; at += PIECE) {
        to.write(chunk.subarray(at, at + PIECE));
        if (chunk.length >= PIECE) await new Promise((resolve) => setTimeout(resolve, PAUSE));
      }
    }
  } catch {
    // The connection was closed.
  }
  to.destroy();
}

async function slowLink(t: TestContext, address: string): Promise<string> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    const other = dial(Number(new URL(address).port), '127.0.0.1');
    for (const each of [socket, other]) {
      sockets.add(each);
      each.on('error', () => {});
    }
    void trickle(socket, other);
    void trickle(other, socket);
  }).listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `tcp://127.0.0.1:${(server.address() as { port: number }).port}`;
}

test('a message whose transfer takes longer than three heartbeats arrives in both directions', async (t) => {
  const session = { heartbeat: '500ms', patience: '0s' };
  const { daemon } = await InProcessDaemon.open(t, {
    listen: ['tcp://127.0.0.1:0'],
    session,
    services: [{ code: 1001 }],
  });
  const address = await slowLink(t, daemon.dispatcher.addresses[0]!);
  const limits = { heartbeat: 500 };
  const provider = await connectProvider(address, { limits });
  const client = await connect(address, { limits });
  t.after(() => Promise.all([provider.close(), client.close()]));
  let asked = 0;
  provider.provide(1001, () => {
    asked++;
    return new Uint8Array(BYTES);
  });
  const answer = await client.request(1001, { timeoutMs: 60_000 });
  assert.equal(answer.body.length, BYTES);
  assert.equal(asked, 1);
});
