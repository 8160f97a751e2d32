import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openConnection } from '@trunkline/proto/internal/connect';
import { connect as connectProvider } from '@trunkline/publisher';
import { Client } from '@trunkline/subscriber/core';
import { RoleTable } from '../../../../dispatcher/dist/access/role-table.js';
import { quiet } from '../../support/in-process-daemon.js';
import { ADDRESS, configure, MemoryDispatcher, nothing, type RawPeer } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemorySystem } from '../../support/memory-system.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const [LIVE, QUEUE] = [100, 200];
const services = [
  { code: LIVE, linger: '1m' },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
];
const accessWith = (limits?: object) => ({
  roles: { user: { subscribe: 'all', consume: 'all', groups: 'all', amqp: 'all', limits }, feed: { provide: 'all' } },
  tokens: [namedToken('ada', 'user'), namedToken('bob', 'user'), namedToken('feed')],
  anonymous: 'user',
});

async function start(limits?: object) {
  const made = await MemoryDispatcher.start(services, { access: accessWith(limits) });
  const provider = await made.providerPeer({}, 'feed');
  provider.offer(LIVE);
  /** Returns `ACCEPTED`, or the code and message of the refusal. */
  const ask = async (peer: RawPeer, id: number, options: Parameters<RawPeer['request']>[2] = {}, code = LIVE) => {
    peer.request(code, id, options);
    await made.settle();
    for (const request of provider.take('REQUEST')) provider.answer(request);
    await made.settle();
    const { type, fields } = peer.take().find((each) => each.fields.request === id)!;
    return type === 'REFUSED' ? `${fields.code}: ${fields.message}` : type;
  };
  const enter = (token: string, address = '10.0.0.1') => {
    made.runtime.remoteAddress = address;
    return made.peer({}, token);
  };
  return { made, ask, enter, reached: made.dispatcher.core.limits.reached };
}

test('limits sessions per user across addresses, and per address for anonymous clients', async () => {
  const { made, enter, reached } = await start({ maxSessions: 2 });
  const clients = [
    ['ada', '10.0.0.1'],
    ['ada', '10.0.0.2'],
    ['ada', '10.0.0.3'],
    ['bob'],
    [''],
    [''],
    [''],
    ['', '10.0.0.2'],
  ];
  const peers: RawPeer[] = [];
  for (const [token, address] of clients) peers.push(await enter(token!, address));
  assert.deepEqual(
    peers.flatMap(({ closed }, index) => (closed === 'LIMIT_EXCEEDED' ? [index] : [])),
    [2, 6],
  );
  assert.equal(reached.sessions, 2);
  peers[0]!.session.close();
  await made.settle();
  assert.equal((await enter('ada')).closed, undefined);
});

test('limits subscriptions and queue consumers across the sessions of a user', async () => {
  const { made, ask, enter, reached } = await start({ maxSubscriptions: 2 });
  const [one, other] = [await enter('ada'), await enter('ada')];
  assert.equal(await ask(one, 1), 'ACCEPTED');
  assert.equal(await ask(one, 2, { window: 1 }, QUEUE), 'ACCEPTED');
  assert.equal(
    await ask(other, 1),
    'LIMIT_EXCEEDED: the user "ada" has reached the limit of 2 subscriptions ("limits.maxSubscriptions" of the role "user")',
  );
  assert.match(await ask(other, 1, { window: 1 }, QUEUE), /maxSubscriptions/);
  assert.equal(reached.subscriptions, 2);
  assert.equal(await ask(await enter('bob'), 1), 'ACCEPTED');
  one.cancel(2, QUEUE);
  assert.equal(await ask(other, 1), 'ACCEPTED');
  one.session.close('CLOSED', '', true);
  await made.settle();
  assert.equal(await ask(other, 2), 'ACCEPTED');
  assert.match(await ask(other, 3), /maxSubscriptions/);
});

test('a limit on streams that a reload adds counts the existing streams, each once', async () => {
  const { made, ask, enter, reached } = await start();
  const [one, other] = [await enter('ada'), await enter('ada')];
  for (const id of [1, 2, 3]) await ask(one, id, { params: id });
  made.reload(configure(services, { access: accessWith({ maxStreams: 2 }) }));
  assert.equal(await ask(other, 1, { params: 1, filter: 'key == "a"' }), 'ACCEPTED');
  assert.match(await ask(other, 4, { params: 4 }), /^LIMIT_EXCEEDED.*"limits.maxStreams"/);
  for (const id of [1, 2]) one.cancel(id);
  assert.match(await ask(other, 4, { params: 4 }), /maxStreams/);
  one.cancel(3);
  assert.equal(await ask(other, 4, { params: 4 }), 'ACCEPTED');
  assert.equal(reached.streams, 2);
});

test('the streams and filters that a user leaves behind yield to the user and stay within the limits', async () => {
  const { made, ask, enter } = await start({ maxStreams: 3, maxSubscriptions: 2 });
  const { core, registry } = made.dispatcher;
  const before = core.users.size;
  for (const params of [1, 2, 3, 4, 5, 3]) {
    const peer = await enter('ada');
    assert.equal(await ask(peer, 1, { params, filter: `body.n > ${params}` }), 'ACCEPTED');
    peer.session.close('CLOSED', '', true);
    await made.settle();
  }
  assert.deepEqual([...registry.allStreams()].map(({ params }) => params).sort(), ['3', '4', '5']);
  assert.equal(core.filters.size, 2);
  await made.advance(70_000);
  assert.deepEqual([made.leftovers(), core.users.size], [nothing, before]);
});

for (const limit of ['maxSessions', 'maxSubscriptions', 'maxStreams']) {
  test(`an unresponsive session yields to its user at ${limit}`, async () => {
    const { made, ask, enter } = await start({ [limit]: 1 });
    const dead = await enter('ada');
    await ask(dead, 1, { params: 1 });
    const { session } = made.sessions.find(({ principal }) => principal.name === 'ada')!;
    dead.link.dropping = true;
    while (!session.busy) await made.advance(100);
    assert.equal(await ask(await enter('ada'), 1, { params: 2 }), 'ACCEPTED');
  });

  test(`a reconnecting client is not refused at ${limit} because of its previous session`, async () => {
    const system = await MemorySystem.start(services, { access: accessWith({ [limit]: 1 }) });
    const client = system.client();
    client.subscribe(LIVE, {}, () => {});
    await system.settle();
    const { peers, core } = system.server.dispatcher;
    const { session } = [...peers.values()].find(({ requests }) => requests.size > 0)!;
    // The client notices that the connection is dead, and the dispatcher does not.
    session.down = () => {};
    (session.link as MemoryLink).cut();
    await system.settle();
    system.server.network.restore(ADDRESS);
    await system.advance(500);
    assert.equal(client.state, 'connected');
    assert.deepEqual(Object.values(core.limits.reached), [0, 0, 0, 0, 0]);
  });
}

test('of several roles, the most generous one that allows a request sets the limit', () => {
  const roles = {
    small: { subscribe: [1, 2], limits: { maxSessions: 1, maxStreams: 5 } },
    large: { subscribe: [2], limits: { maxSessions: 3, maxStreams: 50 } },
    free: { subscribe: [3] },
  };
  const table = new RoleTable(configure([], { access: { roles } }).access!.roles);
  const all = table.find(['small', 'large', 'free'])!;
  const streams = [1, 2, 3].map((code) => all.limit('maxStreams', all.granting('subscribe', code, '')));
  assert.deepEqual(streams, [{ max: 5, role: 'small' }, { max: 50, role: 'large' }, undefined]);
  assert.deepEqual(
    [table.find(['small', 'large'])!.limit('maxSessions')?.max, all.limit('maxSessions')],
    [3, undefined],
  );
});

test('native, WebSocket, HTTP and AMQP clients share the session limit, even if they log in at once', async (t) => {
  const key = new SigningKey();
  const access = { ...accessWith({ maxSessions: 3 }), jwt: { ...trusting(t, key), roles: ['user'] } };
  const daemon = await SecuredDaemon.start(t, services, { access });
  const token = key.sign({ sub: 'eve', role: 'user' });
  const { connection } = await daemon.amqp('eve', token);
  const { core, peers } = daemon.local.dispatcher;
  const addresses = [daemon.local.address, daemon.url.replace('http', 'ws')];
  const clients = [...addresses, ...addresses].map(
    (address) => new Client(openConnection([address], { ...quiet, token })),
  );
  t.after(() => Promise.all(clients.map((client) => client.close())));
  const isRefused = ({ state, connection }: Client) =>
    state !== 'connected' && connection.missing.includes('maxSessions');
  await until(() => clients.every((client) => client.state === 'connected' || isRefused(client)), 'all have an answer');
  await Promise.all(clients.filter(isRefused).map((client) => client.close()));
  assert.equal(peers.size, 2);
  const { status, text } = await daemon.get(token, `/services/${LIVE}/value`);
  assert.deepEqual([status, text.includes('limits.maxSessions')], [429, true]);
  await assert.rejects(daemon.amqp('eve', token));
  await connection.close();
  await until(
    () => core.users.find(peers.values().next().value!.principal, '').sessions.size < 3,
    'the connection ends',
  );
  await daemon.amqp('eve', token);
});

test('an HTTP stream that resumes replaces its own open predecessor at the session limit', async (t) => {
  const daemon = await SecuredDaemon.start(t, services, { access: accessWith({ maxSessions: 1 }) });
  const provider = await connectProvider(daemon.local.address, { ...quiet, token: 'feed' });
  t.after(() => provider.close());
  provider.provide(LIVE, (subscription) => void subscription.respond(1));
  const abort = new AbortController();
  t.after(() => abort.abort());
  const open = (headers: object) =>
    fetch(`${daemon.url}/services/${LIVE}/stream`, { headers: { ...headers }, signal: abort.signal });
  const reader = (await open({ accept: 'text/event-stream' })).body!.getReader();
  let text = '';
  while (!/^id: ?\S+\n/m.test(text)) text += Buffer.from((await reader.read()).value!).toString();
  assert.equal((await open({})).status, 429);
  assert.equal((await open({ 'last-event-id': /^id: ?(\S+)/m.exec(text)![1]! })).status, 200);
});
