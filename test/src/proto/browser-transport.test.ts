import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { BrowserTransport } from '../../../proto/dist/transports/ws/browser-transport.js';

const ADDRESS = 'ws://127.0.0.1:1/trunkline';

/** Replaces the global `WebSocket`, and returns the list of the sockets that are created. */
function fakeSockets(context: TestContext) {
  const sockets: FakeSocket[] = [];
  class FakeSocket {
    onopen: (() => void) | null = null;
    onmessage: ((event: { data: unknown }) => void) | null = null;
    isClosed = false;
    constructor() {
      sockets.push(this);
    }
    close() {
      this.isClosed = true;
    }
  }
  const original = Object.getOwnPropertyDescriptor(globalThis, 'WebSocket');
  Object.defineProperty(globalThis, 'WebSocket', { value: FakeSocket, configurable: true });
  context.after(() => {
    if (original === undefined) Reflect.deleteProperty(globalThis, 'WebSocket');
    else Object.defineProperty(globalThis, 'WebSocket', original);
  });
  return sockets;
}

test('a page processes received data before its overdue timers, which would time out the sender', async (context) => {
  const sockets = fakeSockets(context);
  const calls: string[] = [];
  const transport = new BrowserTransport(() => void calls.push('timers'));
  transport.dial(ADDRESS, { onBatch: () => void calls.push('batch') });
  await Promise.resolve();
  sockets[0]!.onmessage!({ data: new ArrayBuffer(32) });
  await transport.close();
  assert.deepEqual(calls, ['batch', 'timers']);
});

test('a page replaces an abandoned connection at once, unless its link is closed', async (context) => {
  const sockets = fakeSockets(context);
  const link = new BrowserTransport(() => {}).dial(ADDRESS, { onBatch() {} });
  const closed = () => sockets.map(({ isClosed }) => isClosed);
  await Promise.resolve();
  sockets[0]!.onopen!();
  link.abandon!();
  assert.deepEqual(closed(), [true, false]);
  sockets[1]!.onopen!();
  link.close();
  link.abandon!();
  assert.deepEqual(closed(), [true, true]);
});

test('a page replaces a connection whose handshake gets no answer, and keeps one that has opened', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const sockets = fakeSockets(context);
  const transport = new BrowserTransport(() => {});
  transport.dial(ADDRESS, { onBatch() {} });
  const closedAfter = async (ms: number) => {
    context.mock.timers.tick(ms);
    await Promise.resolve();
    return sockets.map(({ isClosed }) => isClosed);
  };
  assert.deepEqual(await closedAfter(0), [false]);
  transport.reconnectNow();
  assert.deepEqual(await closedAfter(10_000), [true, false]);
  sockets[1]!.onopen!();
  assert.deepEqual(await closedAfter(60_000), [true, false]);
  await transport.close();
});
