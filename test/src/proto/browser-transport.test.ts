import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BrowserTransport } from '../../../proto/dist/transports/ws/browser-transport.js';

test('a page processes received data before its overdue timers, which would time out the sender', async (context) => {
  const sockets: FakeSocket[] = [];
  class FakeSocket {
    onmessage: ((event: { data: unknown }) => void) | null = null;
    constructor() {
      sockets.push(this);
    }
    close() {}
  }
  const original = Object.getOwnPropertyDescriptor(globalThis, 'WebSocket');
  Object.defineProperty(globalThis, 'WebSocket', { value: FakeSocket, configurable: true });
  context.after(() => {
    if (original === undefined) Reflect.deleteProperty(globalThis, 'WebSocket');
    else Object.defineProperty(globalThis, 'WebSocket', original);
  });
  const calls: string[] = [];
  const transport = new BrowserTransport(() => void calls.push('timers'));
  transport.dial('ws://127.0.0.1:1/trunkline', { onBatch: () => void calls.push('batch') });
  await Promise.resolve();
  sockets[0]!.onmessage!({ data: new ArrayBuffer(32) });
  await transport.close();
  assert.deepEqual(calls, ['batch', 'timers']);
});
