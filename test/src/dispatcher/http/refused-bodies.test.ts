import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { test } from 'node:test';
import { RawHttp, requestText } from '../../support/raw-http.js';
import { until } from '../../support/wait.js';
import { Site } from './clients/site.js';

const services = [{ code: 1 }, { code: 20, kind: 'queue', storage: 'memory' }];
const body = Buffer.alloc(30_000_000, ' ');
const json = { 'content-type': 'application/json', 'content-length': `${body.length}` };
const portOf = ({ url }: Site) => Number(new URL(url).port);

test('a client that sends its whole body before it reads receives the refusal', async (t) => {
  const site = await Site.start(t, services, { session: { helloWithin: '1m' } });
  const cases: [path: string, headers: object, status: number][] = [
    ['/queues/20', {}, 413],
    ['/services/1/request', {}, 413],
    ['/api/do', {}, 413],
    ['/queues/unknown', {}, 404],
    ['/queues/20', { 'content-type': 'text/plain', connection: 'close' }, 415],
  ];
  for (const [path, headers, status] of cases) {
    const client = new RawHttp(t, portOf(site), requestText(`POST ${path}`, { ...json, ...headers }));
    client.socket.pause();
    assert.ifError(await new Promise((resolve) => client.socket.write(body, resolve)));
    client.socket.resume();
    assert.deepEqual(await client.statuses(), [status], path);
    await until(() => client.socket.closed, 'the connection is closed');
  }
});

test('the request timeout ends a refused body that keeps arriving', async (t) => {
  const site = await Site.start(t, services);
  await site.limit({ requestMs: 500 });
  const socket = connect({ host: '127.0.0.1', port: portOf(site), allowHalfOpen: true }).on('error', () => {});
  t.after(() => socket.destroy());
  socket.resume().write(requestText('POST /queues/unknown', json));
  await until(() => {
    socket.write(' ');
    return socket.closed;
  }, 'the connection is closed');
});
