// The role limits maxMessage and maxFilters.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { quiet } from '../../support/in-process-daemon.js';
import { MemoryDispatcher, type RawPeer } from '../../support/memory-dispatcher.js';
import { pushed } from '../../support/pushed.js';
import { requestText, statusOf } from '../../support/raw-http.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon } from './secured-daemon.js';

const [CALL, QUEUE, PUSHED] = [1, 2, 3];
const MAX = 32 * 1024;
const services = [
  { code: CALL, limits: { maxParams: '1MiB' } },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
  { code: PUSHED, ...pushed },
];
const all = { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', amqp: 'all' };
const accessWith = (limits: object, more: object = {}) => ({
  roles: { user: { ...all, limits, ...more }, backend: all },
  tokens: [namedToken('ada', 'user'), namedToken('bob', 'user'), namedToken('backend')],
});

async function start(t: TestContext) {
  const daemon = await SecuredDaemon.start(t, services, { access: accessWith({ maxMessage: MAX }) });
  const provider = await connectProvider(daemon.local.address, { ...quiet, token: 'backend' });
  t.after(() => provider.close());
  provider.provide(CALL, async () => 'x'.repeat(20 * MAX));
  const addresses = { tcp: daemon.local.address, ws: daemon.url.replace('http', 'ws') };
  return { daemon, addresses, port: Number(new URL(daemon.url).port) };
}

for (const scheme of ['tcp', 'ws'] as const) {
  test(`maxMessage limits what a role sends over ${scheme}, but not what it receives or others send`, async (t) => {
    const { addresses } = await start(t);
    await using user = await connect(addresses[scheme], { ...quiet, token: 'ada' });
    await using backend = await connect(addresses[scheme], { ...quiet, token: 'backend' });
    const params = (size: number) => ({ params: { text: 'x'.repeat(size) } });
    await assert.rejects(user.request(CALL, params(MAX)), { code: 'MESSAGE_TOO_LARGE' });
    assert.equal((await user.request(CALL, params(MAX - 1000))).body.length, 20 * MAX);
    assert.equal((await backend.request(CALL, params(20 * MAX))).body.length, 20 * MAX);
  });

  test(`a client that ignores maxMessage loses its ${scheme} connection at a large batch`, async (t) => {
    const { daemon, addresses } = await start(t);
    await using user = await connect(addresses[scheme], { ...quiet, token: 'ada' });
    await user.request(CALL);
    const states: string[] = [];
    user.on('state', (state) => states.push(state));
    const { session } = (user as unknown as { connection: { session: { peerMaxMessage: number } } }).connection;
    assert.equal(session.peerMaxMessage, MAX);
    session.peerMaxMessage = 64 * MAX;
    user.request(CALL, { params: { text: 'x'.repeat(20 * MAX) } }).catch(() => {});
    await until(() => states.length > 0, 'the connection is closed');
    assert.equal(daemon.local.dispatcher.registry.service(CALL)!.totals.opened, 1);
  });
}

test('an HTTP body above maxMessage is refused before its end', async (t) => {
  const { daemon, port } = await start(t);
  for (const path of [`/services/${CALL}/request`, `/queues/${QUEUE}`, `/services/${PUSHED}/publish`]) {
    const headers = { authorization: 'Bearer ada', 'content-type': 'application/json' };
    const head = requestText(`POST ${path}`, { ...headers, 'content-length': String(30 * MAX) }, 'x'.repeat(MAX + 1));
    assert.equal(await statusOf(t, port, head), 413, path);
    for (const [token, size] of [
      ['ada', MAX - 1000],
      ['backend', 2 * MAX],
    ] as const) {
      const body = JSON.stringify({ text: 'x'.repeat(size) });
      const request = { method: 'POST', headers: { ...headers, authorization: `Bearer ${token}` }, body };
      const response = await fetch(daemon.url + path, request);
      assert.ok(response.ok, `${path} ${await response.text()}`);
    }
  }
});

test('maxMessage applies to AMQP and the management API', async (t) => {
  const { daemon } = await start(t);
  const channel = await (await daemon.amqp('ada')).channel();
  await channel.assertQueue('orders');
  channel.sendToQueue('orders', Buffer.alloc(MAX - 1000));
  await channel.waitForConfirms();
  const closed = new Promise((resolve) => channel.once('error', resolve));
  channel.sendToQueue('orders', Buffer.alloc(MAX + 1));
  assert.match(String(await closed), /406/);
  const body = { properties: {}, routing_key: 'orders', payload: 'x'.repeat(MAX), payload_encoding: 'string' };
  assert.equal((await daemon.manage('ada', 'POST', 'exchanges/%2F/amq.default/publish', body)).status, 413);
});

async function withFilters(maxFilters: number, more: object = {}) {
  const made = await MemoryDispatcher.start(services, { access: accessWith({ maxFilters }, more) });
  let id = 0;
  /** Returns the code of the refusal, or `ok`. */
  const ask = async (peer: RawPeer, filter: string, code = PUSHED) => {
    peer.request(code, ++id, { filter, ...(code === QUEUE && { window: 1 }) });
    await made.settle();
    return peer.take('REFUSED')[0]?.fields.code ?? 'ok';
  };
  return { made, ask };
}

test("maxFilters counts a user's distinct filters in all sessions and consumers", async () => {
  const { made, ask } = await withFilters(2);
  const [first, second, other] = [await made.peer({}, 'ada'), await made.peer({}, 'ada'), await made.peer({}, 'bob')];
  assert.equal(await ask(first, 'tag == "a"'), 'ok');
  assert.equal(await ask(second, 'tag == "b"', QUEUE), 'ok');
  for (const code of [PUSHED, QUEUE]) assert.equal(await ask(second, 'tag == "c"', code), 'LIMIT_EXCEEDED');
  for (const filter of ['tag == "a"', '']) assert.equal(await ask(second, filter), 'ok');
  assert.equal(await ask(other, 'tag == "c"'), 'ok');
  second.cancel(2);
  assert.equal(await ask(second, 'tag == "c"'), 'ok');
});

test("the role's own filter does not count toward maxFilters, and 0 forbids others", async () => {
  for (const [max, expected] of [
    [0, 'FORBIDDEN'],
    [1, 'ok'],
  ] as const) {
    const { made, ask } = await withFilters(max, { filter: 'tag != "secret"' });
    const peer = await made.peer({}, 'ada');
    assert.deepEqual([await ask(peer, ''), await ask(peer, 'tag == "a"')], ['ok', expected]);
  }
});
