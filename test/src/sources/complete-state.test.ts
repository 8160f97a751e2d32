// Every state that a table shows while each kind of source loads.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, observe, POLL_INTERVAL, startApi, startSources, statesOf, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

const budget = '1000/1s';
const list = { each: '/*', key: '/id' };
const removed = { '/gone': true };
/** With this `loadWait`, the table of a source that is not awaited would be live before its rows. */
const hasty = { loadWait: '1ms', linger: '0s' };

/** The rows that an upstream serves. It fails while `isDown` is set. */
class Rows {
  ids = [1, 2, 3];
  isDown = false;
  /** Called after a change. */
  onChange = () => {};

  get json(): string {
    return JSON.stringify(this.ids.map((id) => ({ id })));
  }

  set(changes: Partial<Pick<Rows, 'ids' | 'isDown'>>): void {
    Object.assign(this, changes).onChange();
  }
}

type Kind = (t: TestContext, rows: Rows) => Promise<{ sources: object; source: object }>;

const polled =
  (source: object, body: (rows: Rows, url: URL) => string): Kind =>
  async (t, rows) => {
    const api = await startApi(t, ({ url }, response) =>
      response.writeHead(rows.isDown ? 503 : 200).end(body(rows, new URL(url!, 'http://127.0.0.1'))),
    );
    return {
      sources: { api: { http: api.url, budget } },
      source: { name: 'api', every: POLL_INTERVAL, ...list, ...source },
    };
  };

const eventStream =
  (messages: object): Kind =>
  async (t, rows) => {
    const api = await startApi(t, (_, response) => {
      response.writeHead(rows.isDown ? 503 : 200, { 'content-type': 'text/event-stream' });
      if (rows.isDown) response.end();
      else response.write(`data: ${rows.json}\n\n`);
    });
    rows.onChange = () => rows.isDown && api.server.closeAllConnections();
    const source = { name: 'api', path: '/', stream: 'sse', messages: { ...list, ...messages } };
    return { sources: { api: { http: api.url, budget } }, source };
  };

const webSocket =
  (messages: object): Kind =>
  async (t, rows) => {
    const feed = await MockFeed.start(t, dialects.kraken, { verifyClient: () => !rows.isDown });
    feed.intercept = (text, socket) => {
      if (text.includes('add')) socket.send(rows.json);
      return true;
    };
    rows.onChange = () => rows.isDown && feed.cut();
    const source = {
      name: 'feed',
      subscribe: { op: 'add' },
      unsubscribe: { op: 'drop' },
      messages: { ...list, ...messages },
    };
    return { sources: { feed: { websocket: feed.url, sendEvery: '5ms', dialEvery: '10ms' } }, source };
  };

const repeatedCommand: Kind = async (t, rows) => {
  const file = join(temporaryFolder(t), 'rows.json');
  rows.onChange = () => writeFileSync(file, rows.isDown ? 'down' : rows.json);
  rows.onChange();
  const command = [process.execPath, '-p', 'fs.readFileSync(process.argv[1], "utf8") || "down"', file];
  return { sources: {}, source: { command, every: POLL_INTERVAL, ...list } };
};

const REPLACED = 'live 2,3,4';
const UNCONFIRMED = 'stale 1,2,3,4';
/** The kinds, each with the status and keys that its table has after the upstream has replaced the row 1 with the row 4. */
const kinds: Record<string, readonly [Kind, string]> = {
  'a poll': [polled({ path: '/' }, ({ json }) => json), REPLACED],
  'a batched poll': [
    polled({ path: '/?keys={$keys}', batch: { key: '{id}', at: '/of' } }, ({ json }) =>
      json.replaceAll('}', ',"of":"a"}'),
    ),
    REPLACED,
  ],
  'a repeated command': [repeatedCommand, REPLACED],
  'an event stream with removals': [eventStream({ removed }), REPLACED],
  'an event stream without removals': [eventStream({}), UNCONFIRMED],
  'a WebSocket feed with removals': [webSocket({ removed }), REPLACED],
  'a WebSocket feed without removals': [webSocket({}), UNCONFIRMED],
};

/** Waits for the last of the expected states, and checks those since the last call. A first load may show any rows. */
async function shows(states: string[], ...expected: string[]): Promise<void> {
  await until(() => states.at(-1) === expected.at(-1) && states.length > 0, `the table is ${expected.at(-1)}`);
  assert.deepEqual(
    states.splice(0).filter((state) => !state.startsWith('loading')),
    expected,
  );
}

async function startTable(t: TestContext, sources: object, source: object) {
  const service = { code: 1, ...hasty, params: stringParams('id'), retry: { immediateRetries: 1 }, source };
  const local = await InProcessDaemon.start(t, [service], { sources });
  const proxy = await FaultyProxy.start(local.address);
  const client = await connectClient(t, proxy.address);
  t.after(() => proxy[Symbol.asyncDispose]());
  return { proxy, states: statesOf(client.table(1, { id: 'a' })) };
}

for (const [name, [kind, afterOutage]] of Object.entries(kinds)) {
  test(`the table of ${name} is live only with all rows, and keeps them through reconnections`, async (t) => {
    const rows = new Rows();
    const { sources, source } = await kind(t, rows);
    const { proxy, states } = await startTable(t, sources, source);
    await shows(states, 'live 1,2,3');
    proxy.cut();
    await shows(states, 'stale 1,2,3', 'live 1,2,3');
    rows.set({ isDown: true });
    await shows(states, 'stale 1,2,3');
    rows.set({ isDown: false, ids: [2, 3, 4] });
    await until(() => states.at(-1) === afterOutage, 'the table has the new row');
    const allowed = ['stale 1,2,3', afterOutage.replace('live', 'stale'), afterOutage];
    assert.deepEqual(
      states.filter((state) => !allowed.includes(state)),
      [],
    );
  });

  test(`the table of ${name} becomes live without rows if there are none`, async (t) => {
    const rows = new Rows();
    rows.ids = [];
    const { sources, source } = await kind(t, rows);
    await shows((await startTable(t, sources, source)).states, 'live');
  });
}

test('the table of a paged list is live only with its last page', async (t) => {
  const page = ({ ids }: Rows, { searchParams }: URL) =>
    JSON.stringify(ids.filter((id) => id === Number(searchParams.get('page'))).map((id) => ({ id })));
  const { sources, source } = await polled({ path: '/?page={$cursor}', next: { page: 1 } }, page)(t, new Rows());
  const { proxy, states } = await startTable(t, sources, source);
  await shows(states, 'live 1,2,3');
  proxy.cut();
  await shows(states, 'stale 1,2,3', 'live 1,2,3');
});

test('a table with "once" ends with all rows', async (t) => {
  const { sources, source } = await polled({ path: '/', every: undefined, once: true }, ({ json }) => json)(
    t,
    new Rows(),
  );
  const { states } = await startTable(t, sources, source);
  await until(() => states.at(-1) === 'ended 1,2,3', 'the table has ended');
  assert.ok(
    states.every((state) => state.startsWith('loading') || state.endsWith(' 1,2,3')),
    states.join('; '),
  );
});

test('a value is awaited, and a skipped item does not leave a table incomplete', async (t) => {
  const held: ServerResponse[] = [];
  const api = await startApi(t, ({ url }, response) =>
    url === '/value' ? held.push(response) : response.end('[{"id":1},{}]'),
  );
  const services = [
    { code: 1, ...hasty, source: { name: 'api', path: '/value', every: '1h' } },
    { code: 2, loadWait: '1h', source: { name: 'api', path: '/list', every: '1h', ...list } },
  ];
  const { local, client } = await startSources(t, { api: { http: api.url, budget } }, services, {
    http: '127.0.0.1:0',
  });
  const value = fetch(`${local.daemon.httpAddress}/services/1/value`).then((response) => response.text());
  await until(() => held.length === 1, 'the value is requested');
  const seen = observe(client, 2);
  const table = client.table(2);
  await until(() => seen.gaps === 1 && table.status === 'live', 'the table is live after the gap');
  assert.deepEqual([...table.keys()], ['1']);
  held[0]!.end('7');
  assert.equal((await value).trim(), '7');
});

test('a table reports each loss and stays current while its feed keeps sending unreadable messages', async (t) => {
  const feed = await MockFeed.start(t, dialects.kraken);
  const source = { name: 'feed', messages: { key: '/id', body: '/count' } };
  const { client } = await startSources(t, { feed: { websocket: feed.url } }, [{ code: 1, loadWait: '1h', source }]);
  let count = 0;
  const timer = setInterval(() => {
    feed.send(`{"id":1,"count":${++count}}`);
    feed.send('<unreadable>');
  }, 100);
  t.after(() => clearInterval(timer));
  const table = client.table<number>(1);
  let liveChanges = 0;
  let losses = 0;
  table.on('status', (status) => void (status === 'stale' && losses++));
  table.on('change', () => void (table.status === 'live' && liveChanges++));
  await until(() => liveChanges >= 50 && losses >= 5, 'the table has been live for 50 changes, between five losses');
});

test('a gap of `trunkline sources` neither restarts its stream nor deletes keys', async (t) => {
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket) => socket.send('{"id":1}'));
  const sources = { feed: { websocket: feed.url } };
  const services = [
    { code: 1, providers: 'dynamic', loadWait: '0s', source: { name: 'feed', messages: { key: '/id' } } },
  ];
  const { local, client } = await startSources(t, sources, services);
  trunkline(t, ['sources', '--config', local.file, '--dispatcher', local.address]);
  const states = statesOf(client.table(1));
  await shows(states, 'live 1');
  const seen = observe(client, 1);
  await until(() => seen.texts.length === 1, 'the subscriber has the snapshot');
  feed.send('{"id":2}');
  await shows(states, 'live 1,2');
  feed.send('<unreadable>');
  await shows(states, 'stale 1,2', 'live 1,2');
  assert.deepEqual([seen.texts.length, seen.reasons], [2, []]);
});

test("a source's silence does not make the value of an earlier run live", async (t) => {
  const mark = JSON.stringify(join(temporaryFolder(t), 'printed'));
  const script = `if (!fs.existsSync(${mark})) fs.writeFileSync(${mark}, ''), console.log('closed'); setInterval(Date.now, 1000)`;
  const { client } = await startSources(t, {}, [
    { code: 1, ...hasty, keep: 'last', source: { command: [process.execPath, '-e', script] } },
  ]);
  const texts: string[] = [];
  const first = client.subscribe(1, {}, (message) => void texts.push(message.text()));
  await until(() => texts.length > 0, 'the value has arrived');
  const start = { after: first.sequence, epoch: first.epoch };
  await first.close();
  const statuses: string[] = [];
  client.subscribe(1, { start }, () => {}).on('status', ({ state, reason }) => statuses.push(`${state}: ${reason}`));
  await until(() => statuses.some((each) => each.includes('"loadWait" to "0s"')), 'the reason names the cure');
  assert.deepEqual(
    statuses.filter((each) => !each.startsWith('stale')),
    [],
  );
});

test('a streaming command delivers every line under backpressure, and its table is live after loadWait', async (t) => {
  const count = 5000;
  const script = join(temporaryFolder(t), 'print.cjs');
  writeFileSync(
    script,
    `for (let key = 0; key < ${count}; key++) console.log(JSON.stringify({ key: String(key), text: ['x'.repeat(2000)] }));
    process.stdout.write('', () => setInterval(() => {}, 1000));`,
  );
  const table = { keep: 'lastPerKey', overflow: ['block'], limits: { maxKept: '64MiB' } };
  const { local, client } = await startSources(t, {}, [
    { code: 1, ...table, source: { command: [process.execPath, script] } },
    { code: 2, ...table },
  ]);
  trunkline(t, ['provide', '2', '--dispatcher', local.address, '--', process.execPath, script]);
  const load = async (code: number) => {
    const seen = observe(client, code);
    const rows = client.table(code);
    await until(() => seen.texts.length >= count, 'all lines have arrived');
    await until(() => rows.status === 'live' && rows.size === count, 'the table is live');
    assert.deepEqual([seen.texts.length, seen.gaps], [count, 0]);
  };
  await Promise.all([1, 2].map(load));
});
