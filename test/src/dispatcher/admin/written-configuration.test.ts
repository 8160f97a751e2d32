import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writtenConfiguration } from '../../../../dispatcher/dist/config/written.js';
import { adminFetch } from '../../support/admin-token.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';

const written = (text: string) => writtenConfiguration(new TextEncoder().encode(text));
const variable = (name: string) => `\${${name}}`;

test('the written configuration hides a secret wherever one can be written', () => {
  const file = {
    tokens: ['SECRET', variable('TOKEN:-SECRET')],
    token: 'SECRET',
    cluster: { nats: ['nats://user:SEC@RET@host:4222', 'nats://SECRET@host'] },
    access: {
      tokens: [{ sha256: 'SECRET' }],
      users: [{ passwordHash: 'SECRET' }],
      jwt: { jwksUrl: 'https://host/keys?key=SECRET' },
    },
    modules: { sendHandlers: { own: { options: { deep: ['SECRET'] } } } },
    sources: {
      api: { http: 'https://host/v3/SECRET', headers: { 'x-key': 'SECRET' }, query: { key: 'SECRET' } },
      feed: { websocket: 'wss://host?key=SECRET', open: [{ login: 'SECRET' }] },
    },
    services: [
      { providers: [{ token: 'SECRET' }] },
      { source: { path: '/a?key=SECRET&b=SECRET', subscribe: { key: 'SECRET' } } },
      { source: { command: ['tool', '--key=SECRET'], env: { KEY: 'SECRET' } } },
    ],
  };
  assert.doesNotMatch(JSON.stringify(written(`// "token": "SECRET"\n${JSON.stringify(file)}`)), /SEC|RET/);
});

test('the written configuration keeps units, placeholders and param templates', () => {
  const file = {
    token: variable('TOKEN'),
    sources: {
      api: { http: 'https://host', budget: '5/1h', headers: { authorization: `Bearer ${variable('file:key')}` } },
    },
    services: [{ code: '1-9', linger: '10s', source: { path: '/a/{id}?b={b}' } }],
  };
  assert.deepEqual(written(JSON.stringify(file)), file);
});

test('the configuration view has every section, and follows a reload', async (t) => {
  const more = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' }, limits: { sessionsPerSecond: 4321 } };
  const local = await InProcessDaemon.start(t, [], more);
  const file = { listen: ['tcp://127.0.0.1:0'], ...more, name: 'staging', drain: '5s', services: [] };
  local.write(file);
  assert.deepEqual((await local.daemon.reloadOrThrow()).diff.live, ['name']);
  const shown = await (await adminFetch(`${local.dispatcher.httpAddress}/api/configuration`)).json();
  assert.deepEqual(shown, { ...(shown as object), written: file });
  assert.match(JSON.stringify({ ...(shown as object), written: null }), /"amqp":\{.*"sessionsPerSecond":4321/);
});
