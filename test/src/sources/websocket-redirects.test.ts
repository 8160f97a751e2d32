import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocketServer } from 'ws';
import { until } from '../support/wait.js';
import { figuresOf, observe, startApi, startSources } from './harness.js';

test('a WebSocket handshake follows up to three redirects within its origin', async (t) => {
  const other = await startApi(t, (_, response) => response.end());
  const api = await startApi(t, (_, response) => response.end());
  const base = api.url.replace('http', 'ws');
  const locations: Record<string, string> = {
    '/old': '/moved',
    '/moved': `${base}/new`,
    '/loop': `${api.url}/loop`,
    '/away': other.url.replace('http', 'ws'),
  };
  const feed = new WebSocketServer({ noServer: true });
  const paths: string[] = [];
  api.server.on('upgrade', (request, socket, head) => {
    const { pathname, search } = new URL(request.url!, api.url);
    const location = locations[pathname];
    paths.push(pathname);
    socket.on('error', () => {});
    t.after(() => socket.destroy());
    if (location !== undefined) socket.end(`HTTP/1.1 302 Found\r\nlocation: ${location}\r\n\r\n`);
    else feed.handleUpgrade(request, socket, head, (ws) => ws.send(JSON.stringify([search, request.headers['x-key']])));
  });
  const names = ['old', 'loop', 'away'];
  const shared = { query: { key: 'first' }, headers: { 'x-key': 'second' }, dialEvery: '1h' };
  const { client } = await startSources(
    t,
    Object.fromEntries(names.map((name) => [name, { websocket: `${base}/${name}`, ...shared }])),
    names.map((name, at) => ({ code: at + 1, source: { name } })),
  );
  const [old, loop, away] = [observe(client, 1), observe(client, 2), observe(client, 3)];
  await until(() => old.texts.length > 0 && loop.state === 'stale' && away.state === 'stale', 'all have an outcome');
  assert.deepEqual([old.texts, old.reasons], [['["?key=first","second"]'], []]);
  assert.deepEqual(
    [loop.reasons[0], away.reasons[0]],
    ['loop: more than 3 redirects', 'away: the source redirected to another origin'],
  );
  assert.deepEqual([paths.filter((path) => path === '/loop').length, other.requests.length], [4, 0]);
  const requests = async () => (await figuresOf(client)).find(({ name }) => name === 'old')?.requests;
  await until(async () => (await requests()) === 3, 'each handshake is counted');
});
