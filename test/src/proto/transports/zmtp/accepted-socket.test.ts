import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { withReadBuffers } from '../../../../../proto/dist/transports/zmtp/accepted-socket.js';

test('an accepted socket reads into the given buffer, writes, and closes with its peer', async (context) => {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  client.write('early');
  const [accepted] = await once(server, 'connection');
  const buffer = Buffer.alloc(16);
  const callback = (bytes: number) => socket.write(buffer.toString('latin1', 0, bytes).toUpperCase());
  const socket: Socket = withReadBuffers(accepted, { buffer, callback });
  assert.equal(socket.remoteAddress, '127.0.0.1');
  assert.equal(String(await once(client, 'data')), 'EARLY');
  client.end();
  await once(socket, 'close');
});

test('a socket without a Node.js handle emits data events instead', async () => {
  const accepted = new PassThrough().pause() as unknown as Socket;
  const socket = withReadBuffers(accepted, { buffer: Buffer.alloc(16), callback: () => assert.fail() });
  const data = once(socket, 'data');
  accepted.write('text');
  assert.equal(String(await data), 'text');
});
