// New credentials may belong to another account.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { WebSocketServer } from 'ws';
import { EventPosition } from '../../../dispatcher/dist/sources/process/http/event-position.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { until } from '../support/wait.js';
import { FEEDS, FeedSystem } from './feed-system.js';
import { connectClient, definitionOf, type Observed, observe, startApi, startSources } from './harness.js';
import { PATIENCE } from './servers.js';

const accountOf = ({ headers }: IncomingMessage) => JSON.stringify(headers.authorization);
const sourceOf = (http: string, authorization: string) => ({ http, budget: '100/1s', headers: { authorization } });
const CACHED = { code: 1, cache: '1h', source: { name: 'api', path: '/', once: true } };

/** Answers with the name of the account, but holds back the answers for one account until `release`. */
async function startBank(t: TestContext, slow = '') {
  const held: (() => void)[] = [];
  const answer = (request: IncomingMessage, response: ServerResponse) => {
    if (request.url !== '/events') response.end(accountOf(request));
    else
      response.writeHead(200, { 'content-type': 'text/event-stream' }).write(`id: 1\ndata: ${accountOf(request)}\n\n`);
  };
  const send = (request: IncomingMessage, task: () => void) =>
    request.headers.authorization === slow ? held.push(task) : task();
  const api = await startApi(t, (request, response) => send(request, () => answer(request, response)));
  new WebSocketServer({ server: api.server }).on('connection', (socket, request) => {
    t.after(() => socket.terminate());
    send(request, () => socket.send(accountOf(request)));
  });
  const release = () => {
    for (const task of held.splice(0)) task();
  };
  return { ...api, held, release };
}

test('after a changed secret file, polls and feeds are stale until they have the new data', async (t) => {
  const bank = await startBank(t, 'bob');
  const file = join(temporaryFolder(t), 'token');
  writeFileSync(file, 'ada');
  const api = sourceOf(bank.url, `\${file:${file}}`);
  const feed = { websocket: bank.url.replace('http', 'ws'), dialEvery: '10ms', headers: api.headers };
  const { client } = await startSources(t, { api, feed }, [
    { code: 1, source: { name: 'api', path: '/', every: '1h' } },
    { code: 2, keep: 'last', source: { name: 'api', path: '/events', stream: 'sse', resumes: true } },
    { code: 3, keep: 'last', source: { name: 'feed' } },
  ]);
  const streams = [1, 2, 3].map((code) => observe(client, code));
  const have = (text: string) => streams.every(({ texts, state }) => texts.at(-1) === text && state === 'live');
  await until(() => have('"ada"'), 'the first account', PATIENCE);
  const gaps = streams.map(({ gaps }) => gaps);
  writeFileSync(file, 'bob');
  await until(() => bank.held.length === 3 && streams.every(({ state }) => state === 'stale'), 'all wait', PATIENCE);
  assert.match(streams[0]!.reasons[0]!, /with the new credentials$/);
  bank.release();
  await until(() => have('"bob"'), 'the second account', PATIENCE);
  assert.deepEqual(
    streams.map((each, index) => each.gaps > gaps[index]!),
    [false, true, true],
  );
  assert.ok(bank.requests.every(({ headers }) => headers['last-event-id'] === undefined));
});

test('a command with another environment is stale until it has run again', async (t) => {
  const services = (KEY: string) => [
    { code: 1, source: { command: [process.execPath, '-p', 'process.env.KEY'], env: { KEY }, every: '1h' } },
  ];
  const { client, reload } = await startSources(t, {}, services('1'));
  const { texts, reasons } = observe(client, 1);
  await until(() => texts.length === 1, 'the first account', PATIENCE);
  await reload({}, services('2'));
  await until(() => texts.at(-1) === '2', 'the second account', PATIENCE);
  assert.match(reasons[0]!, /with the new credentials$/);
});

test('a call that cannot be repeated finishes with the former credentials, and is not cached', async (t) => {
  const bank = await startBank(t, 'ada');
  const services = [
    { ...CACHED, retry: false },
    { code: 2, source: { name: 'api', path: '/poll', every: '1h' } },
  ];
  const { client, reload } = await startSources(t, { api: { ...sourceOf(bank.url, 'ada'), timeout: '1m' } }, services);
  const call = client.request(1, { timeoutMs: PATIENCE });
  await until(() => bank.held.length === 1, 'the request has arrived', PATIENCE);
  await reload({ api: { ...sourceOf(bank.url, 'bob'), timeout: '1m' } }, services);
  const { texts } = observe(client, 2);
  await until(() => texts.includes('"bob"'), 'the runner has the new credentials', PATIENCE);
  assert.equal((await client.request(1)).json(), 'bob');
  bank.release();
  assert.deepEqual([(await call).json(), (await client.request(1)).json()], ['ada', 'bob']);
  assert.equal(bank.requests.filter(({ url }) => url === '/').length, 2);
});

test('cached answers are dropped when a separate runner restarts with other credentials', async (t) => {
  const bank = await startBank(t);
  const configurationOf = (account: string) => ({ sources: { api: sourceOf(bank.url, account) }, services: [CACHED] });
  const { local, client } = await startSources(t, configurationOf('none').sources, [
    { ...CACHED, providers: 'dynamic' },
  ]);
  const file = join(temporaryFolder(t), 'runner.json');
  for (const account of ['ada', 'bob']) {
    writeFileSync(file, JSON.stringify(configurationOf(account)));
    const runner = trunkline(t, ['sources', '--config', file, '--dispatcher', local.address]);
    const answer = () => client.request(1).then((message) => message.json(), String);
    await until(async () => (await answer()) === account, `the answer for ${account}`, PATIENCE);
    runner.child.kill();
    await runner.exited;
  }
});

/** Starts a dispatcher that relays all codes from another, and connects a client. */
async function startEdge(t: TestContext, address: string, more: object = {}) {
  const edge = await InProcessDaemon.start(t, [{ code: '1-9', providers: [{ address, kind: 'dispatcher' }], ...more }]);
  return connectClient(t, edge.address);
}

test('an edge drops its cached answers when the source has new credentials', async (t) => {
  const bank = await startBank(t);
  const { local, reload } = await startSources(t, { api: sourceOf(bank.url, 'ada') }, [CACHED]);
  const client = await startEdge(t, local.address, { cache: '1h' });
  const answer = () => client.request(1).then((message) => message.json(), String);
  await until(async () => (await answer()) === 'ada', 'the first account', PATIENCE);
  await reload({ api: sourceOf(bank.url, 'bob') }, [CACHED]);
  await until(async () => (await answer()) === 'bob', 'the second account', PATIENCE);
});

test('an edge drops its cached answers when the central dispatcher has restarted', async (t) => {
  const bank = await startBank(t);
  const address = `ipc://${join(temporaryFolder(t), 'central')}`;
  const start = (account: string) =>
    InProcessDaemon.start(t, [CACHED], { listen: [address], sources: { api: sourceOf(bank.url, account) } });
  const first = await start('ada');
  const client = await startEdge(t, address, { cache: '1h' });
  const answer = () => client.request(1).then((message) => message.json(), String);
  await until(async () => (await answer()) === 'ada', 'the first account', PATIENCE);
  await first.daemon.stop();
  await start('bob');
  await until(async () => (await answer()) === 'bob', 'the second account', PATIENCE);
});

test('a runner with other credentials leaves nothing of a ring or a feed of changes, also at an edge', async (t) => {
  const bank = await startBank(t);
  const source = { name: 'api', path: '/events', stream: 'sse' };
  const ring = { code: 1, keep: { ring: 10 } };
  const changes = { code: 2, keep: 'lastPerKey', loadWait: '0s' };
  const services = [
    { ...ring, source },
    { ...changes, source: { ...source, messages: { key: '' } } },
  ];
  const local = await InProcessDaemon.start(t, [ring, changes]);
  const addresses = [local.address];
  addresses.push(
    (await InProcessDaemon.start(t, [{ code: '1-2', providers: [{ address: local.address, kind: 'dispatcher' }] }]))
      .address,
  );
  const subscribe = async () => {
    const clients = await Promise.all(addresses.map((address) => connectClient(t, address)));
    return clients.flatMap((client) => [observe(client, 1), observe(client, 2)]);
  };
  const have = (streams: Observed[], account: string) =>
    streams.every(({ texts, state }) => state === 'live' && texts.at(-1)?.includes(account));
  const file = join(temporaryFolder(t), 'runner.json');
  const run = (account: string) => {
    writeFileSync(file, JSON.stringify({ sources: { api: { ...sourceOf(bank.url, account), account } }, services }));
    return trunkline(t, ['sources', '--config', file, '--dispatcher', local.address]);
  };
  const first = run('ada');
  await until(() => local.dispatcher.registry.offers.of(2).length > 0, 'the runner serves the codes', PATIENCE);
  const early = await subscribe();
  const table = (await connectClient(t, addresses[1]!)).table(2);
  await until(() => have(early, 'ada') && table.size === 1, 'the first account', PATIENCE);
  first.child.kill();
  await first.exited;
  run('bob');
  await until(() => have(early, 'bob') && table.has('bob'), 'the second account', PATIENCE);
  const late = await subscribe();
  await until(() => have(late, 'bob') && table.status === 'live', 'the retained responses', PATIENCE);
  assert.doesNotMatch(late.map(({ texts }) => texts).join(), /ada/);
  assert.deepEqual([...table.keys()], ['bob']);
});

test('a saved event ID is not used with other credentials', () => {
  const saved = new StoredState();
  new EventPosition(saved, 'request', '', 1).advance('7');
  const restores = [1, 2].map((credentials) => new EventPosition(saved, 'request', '', credentials).restore(false));
  assert.deepEqual(restores, [true, false]);
});

const CHANGES = {
  'an event stream': () => ({ ...FEEDS['an event stream'], messages: { key: '/id' } }),
  'a WebSocket': () => ({ ...FEEDS['a WebSocket'], messages: { key: '/id' } }),
  'a command': (key: string, account?: string) => ({ command: ['feed'], key: '/id', env: { KEY: key }, account }),
};

for (const [kind, sourceWith] of Object.entries(CHANGES)) {
  const settingsOf = (key: string, account?: string) =>
    [
      { loadWait: '0s', source: sourceWith(key, account) },
      { headers: { authorization: key }, account },
    ] as const;

  for (const [account, keys] of Object.entries({ ada: ['a'], bob: [] })) {
    test(`the changes of ${kind} are ${keys.length > 0 ? 'kept after a rotation' : 'dropped for another account'}`, async () => {
      const feed = await FeedSystem.start(...settingsOf('first', 'ada'));
      const open = () => [CENTRE, EDGE].map((address) => feed.client(address).table(CODE));
      const tables = open();
      await feed.advance(5000);
      await feed.send('{"id":"a"}');
      await feed.advance(5000);
      await feed.reloadRunner(...settingsOf('second', account));
      tables.push(...open());
      await feed.advance(1000);
      const states = () => tables.map((table) => [table.reason, ...table.keys()]);
      assert.deepEqual(states(), Array(4).fill(['', ...keys]));
      await feed.send('{"id":"b"}');
      await feed.advance(5000);
      assert.deepEqual(states(), Array(4).fill(['', ...keys, 'b']));
    });
  }

  test(`a table of the changes of ${kind} with credentials requires "account"`, () => {
    const [service, shared] = settingsOf('first');
    const sources = {
      api: { http: 'http://127.0.0.1', budget: '1/1s', ...shared },
      socket: { websocket: 'ws://127.0.0.1', ...shared },
    };
    assert.throws(() => definitionOf({ sources, services: [{ code: 1, ...service }] }), /add "account": "main"/);
  });
}
