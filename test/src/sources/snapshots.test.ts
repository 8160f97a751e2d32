import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { silentLog, Timers } from '@trunkline/proto/internal';
import { WebSocketServer } from 'ws';
import { Snapshots } from '../../../dispatcher/dist/sources/process/feed/snapshots.js';
import { Selector } from '../../../dispatcher/dist/sources/process/selector.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { until } from '../support/wait.js';
import { definitionOf, observe, startApi, startSources, stringParams, tableOf } from './harness.js';
import { PATIENCE } from './servers.js';
import { documentOf } from './simulated-clients.js';

const message = (type: string, book: string, ...ids: number[]) =>
  JSON.stringify({ type, book, rows: ids.map((id) => ({ id })) });

test('a declared snapshot removes the rows that it omits, in every kind of feed and only in its topic', async (t) => {
  const ofA = [
    message('all', 'a', 1, 2),
    message('change', 'a', 3),
    message('all', 'a', 2, 4),
    message('change', 'a', 5),
  ];
  const lines = [message('all', 'b', 8), message('all', 'c', 9), message('all', 'c'), ...ofA];
  const api = await startApi(t, ({ url }, response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    for (const line of lines) response.write(url === '/sse' ? `data: ${line}\n\n` : `${line}\n`);
  });
  new WebSocketServer({ server: api.server }).on('connection', (socket) => {
    socket.on('error', () => {});
    for (const line of lines) socket.send(line);
  });
  const command = [process.execPath, '-e', 'console.log(process.env.TEXT); setInterval(Date, 1000)'];
  const services = ['snapshot', 'snapshotStart']
    .flatMap((option) => {
      const selection = { each: '/rows/*', key: '/id', [option]: { '/type': 'all' } };
      const feed = { topic: '{book}', messages: { ...selection, topic: '$/book' } };
      return [
        { name: 'api', path: '/sse', stream: 'sse', ...feed },
        { name: 'api', path: '/lines', stream: 'lines', ...feed },
        { name: option, ...feed },
        { command, env: { TEXT: ofA.join('\n') }, ...selection },
      ];
    })
    .map((source, at) => ({ code: at + 1, params: stringParams('book'), source }));
  const socket = { websocket: api.url.replace('http', 'ws') };
  const { client } = await startSources(
    t,
    { api: { http: api.url, budget: '1000/1s' }, snapshot: socket, snapshotStart: socket },
    services,
  );
  await Promise.all(
    services.map(async ({ code, source }) => {
      const seen = observe(client, code, { book: 'a' });
      await until(
        () => `${Object.keys(tableOf(seen))} ${seen.state}` === '2,4,5 live',
        `table ${code} is replaced`,
        PATIENCE,
      );
      assert.equal(seen.gaps, code <= 4 ? 0 : 1);
      if ('command' in source) return;
      const other = observe(client, code, { book: 'b' });
      await until(() => `${Object.keys(tableOf(other))}` === '8', `another topic of ${code} has its row`, PATIENCE);
      if (code > 4) return;
      const emptied = client.table(code, { book: 'c' });
      await until(() => emptied.status === 'live' && emptied.size === 0, `a topic of ${code} is empty`, PATIENCE);
    }),
  );
});

test('a snapshot needs keys, and belongs in "messages"', () => {
  const check = (more: object) => () =>
    definitionOf({
      sources: { feed: { websocket: 'ws://127.0.0.1' } },
      services: [{ code: 1, source: { name: 'feed', ...more } }],
    });
  assert.throws(check({ messages: { snapshot: {} } }), /requires "key"/);
  assert.throws(check({ snapshotStart: {} }), /a feed has it in "messages"/);
});

const SELECTION = { each: '/rows/*', key: '/id' };

test('the start of a snapshot ends the previous one', async (t) => {
  const api = await startApi(t, (_, response) => {
    response.write(`${message('all', 'a', 1, 2)}\n`);
    const repeating = setInterval(() => response.write(`${message('all', 'a', 1)}\n`), 200);
    response.on('close', () => clearInterval(repeating));
  });
  const source = {
    name: 'api',
    path: '/',
    stream: 'lines',
    messages: { ...SELECTION, snapshotStart: { '/type': 'all' } },
  };
  const { client } = await startSources(t, { api: { http: api.url, budget: '1000/1s' } }, [{ code: 1, source }]);
  const seen = observe(client, 1);
  await until(() => seen.gaps > 0 && `${Object.keys(tableOf(seen))}` === '1', 'the omitted row is removed', PATIENCE);
});

test('after a reconnection, changes do not replace a table that declares its snapshot', async (t) => {
  const responses = new Map<unknown, ServerResponse>();
  const api = await startApi(t, ({ url }, response) => {
    response.write(`${responses.has(url) ? message('change', 'a', 1) : message('all', 'a', 1, 2)}\n`);
    responses.set(url, response);
  });
  // The second table declares no snapshot, and so shows when the wait for initial keys is over.
  const services = [{ snapshot: { '/type': 'all' } }, { removed: { '/gone': true } }].map((more, at) => ({
    code: at + 1,
    source: { name: 'api', path: `/${at + 1}`, stream: 'lines', messages: { ...SELECTION, ...more } },
  }));
  const { client } = await startSources(t, { api: { http: api.url, budget: '1000/1s' } }, services);
  const [declared, inferred] = [client.table(1), client.table(2)];
  await Promise.all([declared.ready(), inferred.ready()]);
  const first = responses.get('/1')!.destroy();
  await until(() => responses.get('/1') !== first, 'the first feed reconnects', PATIENCE);
  responses.get('/2')!.destroy();
  await until(() => inferred.size === 1, 'the wait is over', PATIENCE);
  assert.deepEqual([declared.status, declared.size], ['stale', 2]);
  responses.get('/1')!.write(`${message('all', 'a', 1, 2, 3)}\n`);
  await until(() => declared.status === 'live' && declared.size === 3, 'the snapshot arrives', PATIENCE);
});

test('the log names "messages.event" once when {} empties a table, and not for an empty array', () => {
  const clock = { now: () => 0 };
  const adviceAfter = (...messages: unknown[]) => {
    const warnings: object[] = [];
    const log = { ...silentLog, warn: (fields: object) => void warnings.push(fields) };
    const context = { clock, timers: new Timers(clock), log, redact: String };
    const selection = { each: '/*', key: '/id', snapshot: {} };
    const service = { code: 7, messages: selection, retention: { keep: 'lastPerKey', maxKept: undefined } };
    const snapshots = new Snapshots(service, new SourceStatistics('api', context), () => []);
    const selector = new Selector(selection);
    for (const document of messages.map(documentOf))
      assert.ok(snapshots.of(document, selector.select(document), selector)?.isWhole);
    return warnings.map((each) => /"code":7.*messages\.event/.test(JSON.stringify(each)));
  };
  const rows = [{ id: 1 }];
  assert.deepEqual([adviceAfter(rows, {}, rows, {}), adviceAfter(rows, []), adviceAfter({}, rows)], [[true], [], []]);
  assert.deepEqual(adviceAfter(rows, null), [true]);
});
