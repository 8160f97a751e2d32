import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocketServer } from 'ws';
import { until } from '../support/wait.js';
import { definitionOf, observe, startApi, startSources, stringParams, tableOf } from './harness.js';
import { PATIENCE } from './servers.js';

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
