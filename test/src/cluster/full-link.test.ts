// Node b reaches node a, the home, over a link that takes minutes for a large message, until the test releases it.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { post } from '../support/posts.js';
import { LIMIT } from '../support/process-cluster.js';
import { freePort } from '../support/process-system.js';
import { pushed as pushedService } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { ThinLink } from '../support/thin-link.js';
import { until } from '../support/wait.js';

const [PUSHED, CACHED, QUEUE] = [1, 2, 3];
const BODY = 'x'.repeat(200_000);
const BYTES = { 'content-type': 'application/octet-stream' };

async function start(t: TestContext, more: object = {}, drain = '1s') {
  const nats = await NatsServer.start();
  const port = await freePort();
  const link = await ThinLink.start(port);
  const node = (name: string, listen: number, cluster: object) =>
    InProcessDaemon.open(t, {
      listen: [`tcp://127.0.0.1:${listen}`],
      http: '127.0.0.1:0',
      dataDirectory: 'data',
      drain,
      services: [
        { code: PUSHED, ...pushedService, keep: 'last' },
        { code: CACHED, cache: '1h', deadline: '1h' },
        { code: QUEUE, kind: 'queue' },
      ],
      cluster: { name: 'test', node: name, nats: [nats.url], home: 'a', ...cluster, ...more },
    });
  const a = await node('a', port, { address: `tcp://127.0.0.1:${link.port}` });
  const b = await node('b', 0, {});
  t.after(async () => {
    link[Symbol.dispose]();
    await nats[Symbol.asyncDispose]();
  });
  const { dispatcher } = b.daemon;
  const isSettled = () =>
    dispatcher.cluster!.nodes().filter(({ share, behind }) => share === 1 && !behind).length === 2;
  await until(isSettled, 'both nodes have their streams', LIMIT);
  const url = dispatcher.httpAddress!;
  const store = (query = '', body = BODY) => post(`${url}/queues/${QUEUE}?${query}`, body, BYTES);
  await until(async () => (await store('id=first', 'x')).status === 201, 'node b reaches the home', LIMIT);
  const push = (user: number, query = '', body = BODY) =>
    post(`${url}/services/${PUSHED}/publish?params.user=${user}&${query}`, body, BYTES);
  let user = 0;
  const accept = t.mock.method(a.daemon.dispatcher.pushes, 'accept');
  await until(async () => (await push(++user, '', 'x')) && accept.mock.callCount() > 0, 'a stream is at node a', LIMIT);
  accept.mock.resetCalls();
  Object.assign(link.up, { rate: 2000, exempt: 2000 });
  const admin = await connect(dispatcher.addresses[0]!, quiet);
  t.after(() => admin.close());
  const ask = async (params: object) => (await admin.request(0, { params })).json() as Record<string, unknown>;
  return {
    a,
    b,
    url,
    link,
    store,
    push: (query = '') => push(user, query),
    pushed: () => accept.mock.callCount(),
    stored: () => a.daemon.dispatcher.queues.find(QUEUE)!.last - 1,
    waiting: () => dispatcher.nodeServices!.senders.stateOf('a').count,
    ask,
    reportsLoss: async () => /senders have left were lost/.test(JSON.stringify(await ask({ show: 'overview' }))),
    release: () => {
      link.up.rate = Number.POSITIVE_INFINITY;
    },
  };
}

const statusesOf = async (posts: Promise<{ status: number }>[]) =>
  (await Promise.all(posts)).map(({ status }) => status);
const times = <T>(length: number, make: () => T) => Array.from({ length }, make);

test(
  'posts cross a full link in turn, and are stored although their senders have left',
  requires('nats-server'),
  async (t) => {
    const { link, store, stored, waiting, release } = await start(t);
    assert.deepEqual(
      await statusesOf(times(10, () => store('timeout=300ms'))),
      times(10, () => 504),
    );
    const patient = times(5, () => store('timeout=1m'));
    await until(() => waiting() === 14, 'all but one post wait');
    assert.equal(link.up.busyFlows, 1);
    assert.equal((await store('', 'a small post')).status, 201);
    release();
    assert.deepEqual(
      await statusesOf(patient),
      times(5, () => 201),
    );
    await until(() => stored() === 16 && waiting() === 0, 'all posts are stored');
  },
);

test(
  'admin calls pass a backlog of pushes, which the problem list and a metric name',
  requires('nats-server'),
  async (t) => {
    const { url, push, pushed, waiting, ask, release } = await start(t);
    const pushes = times(10, () => push('timeout=1m'));
    await until(() => waiting() === 9, 'all but one push wait');
    assert.deepEqual((await ask({ do: 'invalidate', code: CACHED })).missing, []);
    const problems = async () =>
      ((await ask({ show: 'overview' })).items as { kind: string; text: string }[]).filter(
        ({ kind }) => kind !== 'failure' && kind !== 'unread',
      );
    await until(async () => (await problems()).length > 0, 'the backlog is listed');
    assert.deepEqual(
      (await problems()).map(({ kind, text }) => [kind, text]),
      [['link', 'on b: the link to node a is overloaded, with a backlog of 1.7 MiB in 9 posts']],
    );
    assert.match(await (await adminFetch(`${url}/metrics`)).text(), /^trunkline_link_backlog_bytes{to="a"} 18\d{5}$/m);
    release();
    await until(async () => pushed() === 10 && (await problems()).length === 0, 'all events are delivered');
    assert.deepEqual(new Set(await statusesOf(pushes)), new Set([200]));
  },
);

test(
  'maxLinkDelay refuses posts and pushes with status 429, and sends none of those',
  requires('nats-server'),
  async (t) => {
    const { url, store, stored, push, pushed, waiting, release } = await start(t, { maxLinkDelay: '100ms' });
    const admitted = [store('timeout=1m'), store('timeout=1m'), push('timeout=1m')];
    await until(() => waiting() === 1, 'a post waits');
    const expired = await push('timeout=300ms');
    assert.deepEqual([expired.status, expired.error?.retryable], [429, true]);
    assert.match(expired.error!.message, /link to node a was full until the timeout; nothing was sent/);
    const lines = post(`${url}/queues/${QUEUE}?id=batch`, `{"body":"${BODY}"}\n{"body":2}`, {
      'content-type': 'application/x-ndjson',
    });
    for (const { status, error } of [await store(), await lines]) {
      assert.deepEqual([status, error?.retryable], [429, true]);
      assert.match(error!.message, /link to node a has reached "cluster.maxLinkDelay"; nothing was sent/);
    }
    release();
    assert.deepEqual(await statusesOf(admitted), [201, 201, 200]);
    assert.deepEqual([(await store()).status, stored(), pushed()], [201, 3, 1]);
  },
);

test('a scrape of the cluster awaits a late node', requires('nats-server'), async (t) => {
  const { b, url, link } = await start(t);
  const allowance = t.mock.method(b.dispatcher.cluster!, 'linkAllowance');
  Object.assign(link.down, { rate: 100, exempt: 2000 });
  const scrape = adminFetch(`${url}/metrics/cluster`).then((response) => response.text());
  await until(() => allowance.mock.callCount() > 0, 'the usual wait is over', LIMIT);
  link.down.rate = Number.POSITIVE_INFINITY;
  const scraped = /^trunkline_node_scraped{dispatcher="a"} (\d)$/m.exec(await scrape)?.[1];
  assert.equal(scraped, '1');
  assert.equal(b.dispatcher.cluster!.linkAllowance('a', b.dispatcher.core.now()), 0, 'a silent node gets no more time');
});

test('a stopping node sends its backlog, or reports it as undelivered', requires('nats-server'), async (t) => {
  for (const isReleased of [true, false]) {
    const { b, store, stored, push, pushed, waiting, release } = await start(t, {}, isReleased ? '1m' : '200ms');
    const pushes = Promise.allSettled(times(4, () => push('timeout=1m')));
    await Promise.all(times(4, () => store('timeout=300ms')));
    await until(() => waiting() === 6, 'all but one push and one post wait');
    const stopping = b.daemon.stop();
    await until(() => b.daemon.dispatcher.core.stopping, 'the node is stopping', LIMIT);
    if (isReleased) release();
    await Promise.all([stopping, pushes]);
    const { undeliveredBytes, level } = b.logged.find(({ msg }) => msg === 'dispatcher stopped')!;
    if (isReleased) await until(() => undeliveredBytes === 0 && stored() === 4 && pushed() === 4, 'all has arrived');
    else assert.ok(Number(undeliveredBytes) >= 8 * BODY.length && level === 40, `${undeliveredBytes} bytes`);
  }
});

test(
  'posts whose senders have left are stored once after a restart of their home',
  requires('nats-server'),
  async (t) => {
    const { a, b, store, stored, release, reportsLoss } = await start(t);
    await Promise.all(times(4, () => store('timeout=300ms')));
    await a.daemon.stop();
    const { senders } = b.dispatcher.nodeServices!;
    await until(() => senders.held.count === 4, 'the posts wait for the home', LIMIT);
    release();
    await a.run();
    await until(() => stored() >= 4 && senders.unsentBytes === 0, 'the posts have arrived', LIMIT);
    assert.equal((await store()).status, 201);
    assert.deepEqual([stored(), await reportsLoss()], [5, false]);
  },
);

test(
  'posts wait for an absent home only within their share of the memory limit',
  requires('nats-server'),
  async (t) => {
    const { a, b, store, reportsLoss } = await start(t);
    await Promise.all(times(4, () => store('timeout=300ms')));
    const { core, nodeServices } = b.dispatcher;
    t.mock.method(core.memory, 'share', () => 2.5 * BODY.length);
    await a.daemon.stop();
    await until(reportsLoss, 'the loss is listed', LIMIT);
    const { senders } = nodeServices!;
    await until(() => senders.unsentBytes === senders.held.bytes, 'no post is left in the backlog', LIMIT);
    assert.ok(senders.held.count > 0 && senders.held.count < 4, `${senders.held.count} posts wait`);
  },
);

test(
  'a node that takes over the queues stores the posts whose senders have left',
  requires('nats-server'),
  async (t) => {
    const { a, b, store, reportsLoss } = await start(t, { home: ['a', 'b'], replicas: 1 });
    assert.equal(b.dispatcher.queues.find(QUEUE), undefined);
    await Promise.all(['', '', '&id=first', '&id=second', '&id=second'].map((id) => store(`timeout=300ms${id}`)));
    await a.daemon.stop();
    const last = () => b.dispatcher.queues.find(QUEUE)?.last ?? 0;
    const { senders } = b.dispatcher.nodeServices!;
    await until(() => last() >= 3 && senders.unsentBytes === 0, 'the posts are stored', LIMIT);
    assert.equal((await store()).status, 201);
    assert.deepEqual([last(), await reportsLoss()], [5, false]);
  },
);

test('a node reports the posts that it loses when their link breaks', requires('nats-server'), async (t) => {
  const { link, store, reportsLoss } = await start(t);
  await Promise.all(times(4, () => store('timeout=300ms')));
  link[Symbol.dispose]();
  await until(reportsLoss, 'the loss is listed', LIMIT);
});

test("a forwarded post gets status 429 at the home's backlog limit", requires('nats-server'), async (t) => {
  const { a, store, release } = await start(t);
  release();
  const { memory } = a.daemon.dispatcher.core;
  memory.blocked.bytes += memory.limit;
  const { status, error } = await store();
  memory.blocked.bytes -= memory.limit;
  assert.deepEqual([status, error?.code], [429, 'LIMIT_EXCEEDED']);
});
