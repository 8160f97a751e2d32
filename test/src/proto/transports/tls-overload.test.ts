import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { queueHandshakes } from '@trunkline/proto/internal/node';

const CAPACITY = 100;
const TIMEOUT_MS = 2000;

test('TLS handshakes complete near capacity during an overload, and all of them after it', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const backlog: PassThrough[] = [];
  const clients = new Map<PassThrough, { leavesAt: number; retries: number }>();
  let completed = 0;
  const server = new EventEmitter().on('connection', (socket: PassThrough) => {
    now += 1000 / CAPACITY;
    // A client needs some time to finish its side.
    if (now + 50 < (clients.get(socket)?.leavesAt ?? 0) && clients.delete(socket)) completed++;
  });
  queueHandshakes(Object.assign(server, { address: () => null }), undefined, { warn() {} });
  const arrive = (retries: number) => {
    const socket = new PassThrough();
    socket.write('hello');
    backlog.push(socket);
    clients.set(socket, { leavesAt: now + TIMEOUT_MS, retries });
  };
  /** Returns the handshakes per second during five seconds, in which each iteration accepts one connection. */
  const offer = async (perSecond: number) => {
    completed = 0;
    for (let next = now, end = now + 5000; now < end; await nextTurn()) {
      for (; next <= now; next += 1000 / perSecond) arrive(1);
      for (const [socket, { leavesAt, retries }] of clients) {
        if (leavesAt > now) break;
        clients.delete(socket.end());
        if (retries > 0) arrive(retries - 1);
      }
      now += backlog.length > 0 ? 0.1 : 1;
      if (backlog.length > 0) server.emit('connection', backlog.shift());
    }
    return completed / 5;
  };
  await offer(3 * CAPACITY);
  const during = await offer(3 * CAPACITY);
  await offer(0.6 * CAPACITY);
  const after = await offer(0.6 * CAPACITY);
  assert.ok(during >= 0.8 * CAPACITY && after >= 0.59 * CAPACITY, `${during} and then ${after} per second`);
});
