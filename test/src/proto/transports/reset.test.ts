import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { openTransport } from '@trunkline/proto/internal/node';
import { FaultyProxy } from '../../support/faulty-proxy.js';
import { until } from '../../support/wait.js';

const BATCHES = 20;

test('processes all batches read before a connection reset, even over several steps', async (t) => {
  const transport = openTransport();
  t.after(() => transport.close());
  let received = 0;
  let receivedAtEnd: number | undefined;
  let cable: FaultyProxy | undefined;
  const listener = await transport.listen('tcp://127.0.0.1:0', {
    onBatch: () => {
      if (received++ === 0) cable?.cut();
      const end = performance.now() + 10;
      while (performance.now() < end);
    },
    onDown: () => {
      receivedAtEnd ??= received;
    },
  });
  await using made = await FaultyProxy.start(listener.address);
  cable = made;
  let sent = false;
  const link = transport.dial(made.address, {
    onBatch: () => {},
    onUp: () => {
      if (sent) return;
      sent = true;
      for (let batch = 0; batch < BATCHES; batch++) link.send(new Uint8Array(32));
    },
  });
  await until(() => receivedAtEnd !== undefined, 'the connection is closed');
  assert.equal(receivedAtEnd, BATCHES);
});

test('abandon closes a connection immediately', async (t) => {
  const transport = openTransport();
  t.after(() => transport.close());
  const listener = await transport.listen('tcp://127.0.0.1:0', { onBatch: (link) => link.abandon?.() });
  let downs = 0;
  const link = transport.dial(listener.address, {
    onBatch: () => {},
    onUp: () => link.send(new Uint8Array(32)),
    onDown: () => void downs++,
  });
  await until(() => downs > 0, 'the peer has noticed the disconnect');
});

// After an orderly close, the operating system would keep retransmitting the unsent data of a session that has ended.
test('abandon resets a TCP connection', async (t) => {
  const transport = openTransport();
  t.after(() => transport.close());
  const listener = await transport.listen('tcp://127.0.0.1:0', { onBatch: (link) => link.abandon?.() });
  const ending = Promise.withResolvers<string | undefined>();
  await using proxy = createServer((near) => {
    const far = connect(Number(new URL(listener.address).port), '127.0.0.1');
    far.on('error', ({ code }: NodeJS.ErrnoException) => ending.resolve(code)).on('end', () => ending.resolve('end'));
    far.on('close', () => near.destroy());
    near.on('error', () => far.destroy());
    near.pipe(far).pipe(near);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const link = transport.dial(`tcp://127.0.0.1:${(proxy.address() as AddressInfo).port}`, {
    onBatch: () => {},
    onUp: () => link.send(new Uint8Array(32)),
  });
  const code = await ending.promise;
  link.close();
  assert.equal(code, 'ECONNRESET');
});
