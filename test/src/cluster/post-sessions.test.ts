import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { Timers } from '@trunkline/proto';
import { PostSessions } from '../../../dispatcher/dist/cluster/queues/post-sessions.js';
import type { NodeNetwork, NodeSession } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import { requires } from '../support/requirements.js';
import { testPostSessions } from './post-sessions.js';

test('a node forwards posts to the home without a handshake', requires('nats-server'), (t) =>
  testPostSessions(t, Daemon),
);

test('a node keeps at most 256 idle sessions, and reuses only those with the current home', () => {
  const timers = new Timers({ now: () => 0 });
  const pool = new PostSessions({ core: { context: { timers } } } as NodeNetwork);
  let closed = 0;
  const homes = Array.from({ length: 260 }, () => ({ node: 'a', isCurrent: true, close: () => void closed++ }));
  for (const home of homes) pool.release(home as unknown as NodeSession);
  assert.equal(closed, 4);
  homes[255]!.isCurrent = false;
  const events = { onData() {}, onUnavailable() {} };
  assert.equal(pool.take('b', events), undefined);
  assert.equal(pool.take('a', events), homes[254]);
  pool.close();
  assert.deepEqual([closed, timers.size], [259, 0]);
});
