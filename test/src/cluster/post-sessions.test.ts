import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import type { TurnoverMap } from '@trunkline/proto/internal';
import { type Session, silentLog, Timers } from '@trunkline/proto/internal';
import { PostSessions } from '../../../dispatcher/dist/cluster/queues/post-sessions.js';
import type { NodeNetwork, NodeSession } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import type { Peer } from '../../../dispatcher/dist/peers/peer.js';
import { namedToken } from '../dispatcher/access/secured-daemon.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const settings = {
  listen: ['tcp://127.0.0.1:0'],
  http: '127.0.0.1:0',
  dataDirectory: 'data',
  drain: '1s',
  services: [41, 42].map((code) => ({ code, kind: 'queue' })),
  access: { roles: { ada: { publish: [41] }, bob: { publish: [42] } }, tokens: [namedToken('ada'), namedToken('bob')] },
};

/** Records the sessions in which a home receives posts. While `held` is set, it takes the place of their input. */
function watchPosts({ dispatcher }: Daemon) {
  const peers = dispatcher.peers as TurnoverMap<number, Peer>;
  const watch = { sessions: [] as Session[], held: undefined as (() => void)[] | undefined };
  const add = peers.set.bind(peers);
  peers.set = (id, peer) => {
    const { session, name } = peer;
    if (name === 'node b for http') {
      const receive = session.receive.bind(session);
      session.receive = (batch) => (watch.held ? void watch.held.push(() => receive(batch)) : receive(batch));
      watch.sessions.push(session);
    }
    return add(id, peer);
  };
  return watch;
}

test('a node forwards posts to the home without a handshake', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  const start = async (node: string, folder = temporaryFolder(t)) => {
    const file = join(folder, 'trunkline.json');
    writeFileSync(file, JSON.stringify({ ...settings, cluster: { name: 'test', node, nats: [nats.url], home: 'a' } }));
    const daemon = await Daemon.start({ file, log: { ...silentLog, level: 'silent' } });
    return { daemon, folder, [Symbol.asyncDispose]: async () => void (await daemon.stop()) };
  };
  await using home = await start('a');
  await using node = await start('b');
  const watch = watchPosts(home.daemon);
  const post = async (user: string, path: string, signal: AbortSignal | null = null) => {
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${user}` };
    const url = `${node.daemon.dispatcher.httpAddress}/queues/${path}`;
    const response = await fetch(url, { method: 'POST', headers, body: '1', signal });
    const { sequence, error } = JSON.parse(await response.text());
    return sequence ?? error.code;
  };
  const allClosed = () => until(() => watch.sessions.every(({ state }) => state === 'closed'), 'the sessions close');
  await until(async () => (await post('ada', '41?id=first')) === 1, 'the node reaches the home', LIMIT);

  await t.test('posts of different users reuse a session, which closes when it is idle', async () => {
    for (let count = 1; count <= 10; count++) {
      assert.equal(await post('ada', '41'), count + 1);
      assert.equal(await post('bob', '41'), 'FORBIDDEN');
      assert.equal(await post('bob', '42'), count);
      assert.equal(await post('ada', '41?id=first&key=other'), 'REFUSED');
    }
    assert.ok(watch.sessions.length < 10, `${watch.sessions.length} sessions`);
    await allClosed();
  });

  await t.test('a post does not get the confirmation of an abandoned one', async () => {
    const held: (() => void)[] = [];
    watch.held = held;
    const leaving = new AbortController();
    const abandoned = assert.rejects(post('ada', '41', leaving.signal));
    await until(() => held.length > 0, 'the post has reached the home');
    leaving.abort();
    await abandoned;
    await until(() => ![...node.daemon.dispatcher.peers.values()].some(({ name }) => name === 'http'), 'it has ended');
    const before = watch.sessions.length;
    const next = post('bob', '42');
    await until(() => watch.sessions.length > before, 'the next post has a new session');
    watch.held = undefined;
    for (const receive of held) receive();
    assert.equal(await next, 11);
  });

  await t.test('a post waits for a home that has stopped since the previous one', async () => {
    assert.equal(await post('bob', '42'), 12);
    await home.daemon.stop();
    const waiting = post('bob', '42?timeout=1m');
    await using _ = await start('a', home.folder);
    assert.equal(await waiting, 13);
  });
});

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
