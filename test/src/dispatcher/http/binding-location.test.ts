import assert from 'node:assert/strict';
import { test } from 'node:test';
import { guestLogin } from '../../support/admin-token.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';

test('the management API answers a new binding with a Location that addresses the binding', async (t) => {
  const http = { address: '127.0.0.1:0', basePath: '/bus' };
  const local = await InProcessDaemon.start(t, [], { http, amqp: { address: '127.0.0.1:0' } });
  const api = `${local.dispatcher.httpAddress}/api/`;
  const headers = { authorization: guestLogin(api), 'content-type': 'application/json' };
  const send = (method: string, url: string, body?: object) =>
    fetch(url, { method, headers, body: JSON.stringify(body) ?? null });
  await send('PUT', `${api}queues/%2F/a%3Ab`, {});
  const cases: [destination: string, body: object, location: RegExp][] = [
    ['q/a%3Ab', { routing_key: 'new' }, /^a%3Ab\/new$/],
    ['q/a%3Ab', {}, /^a%3Ab\/~$/],
    ['q/a%3Ab', { routing_key: 'é.#/~*' }, /^a%3Ab\/%25C3%25A9\.%2523%252F%257E%252A$/],
    ['q/a%3Ab', { routing_key: 'k', arguments: { a: 1 } }, /^a%3Ab\/k~[\w-]+$/],
    ['e/amq.fanout', { routing_key: 'x' }, /^amq\.fanout\/x$/],
  ];
  for (const [destination, body, expected] of cases) {
    const url = `${api}bindings/%2F/e/amq.direct/${destination}`;
    const created = await send('POST', url, body);
    const location = created.headers.get('location') ?? '';
    assert.equal(created.status, 201);
    assert.match(location, expected);
    assert.equal((await send('DELETE', new URL(location, url).href)).status, 204, location);
  }
});
