import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../support/wait.js';
import { startApi, startSources } from './harness.js';

test('a reload says which streams start again or keep their params', async (t) => {
  const api = await startApi(t, (_request, response) => {
    response.setHeader('content-type', 'application/json');
    response.end('[{"id":1}]');
  });
  const sources = (authorization: string) => ({ api: { http: api.url, budget: '600/1m', headers: { authorization } } });
  const items = (path: string) => ({ code: 1, source: { name: 'api', path, every: '1h', each: '/*', key: '/id' } });
  const once = { code: 2, cache: '1h', source: { name: 'api', path: '/once', once: true } };
  const { client, reload } = await startSources(t, sources('sandbox'), [items('/eu/items'), once]);
  const table = client.table(1);
  table.on('error', () => {});
  await table.ready();
  await client.request(2);
  const effectsOf = async (services: object[]) =>
    (await reload(sources('production'), services)).effects!.map(({ text }) => text).join('\n');

  const renewed = await effectsOf([items('/eu/items'), once]);
  assert.match(renewed, /service 1: 1 stream is requested again/);
  assert.match(renewed, /service 2: 1 cached answer is dropped/);

  const params = { properties: { region: { enum: ['eu', 'us'], default: 'eu' } } };
  const changed = await effectsOf([{ ...items('/{region}/items'), params }, once]);
  assert.match(changed, /service 1: 1 stream keeps params .* will end with PARAMS_INVALID/);
});

test('a reload says that the streams of a removed source become stale', async (t) => {
  const api = await startApi(t, (_request, response) => void response.end('1'));
  const sources = { api: { http: api.url, budget: '600/1m' } };
  const polled = (code: number) => ({ code, source: { name: 'api', path: '/', every: '1h' } });
  const { client, reload } = await startSources(t, sources, [polled(1), polled(2)]);
  const subscription = client.subscribe(1, {}, () => {});
  await until(() => subscription.state === 'live', 'the stream is live');
  const { effects } = await reload(sources, [{ code: 1, keep: 'last' }, polled(2)]);
  assert.deepEqual(
    effects!.map(({ text }) => text),
    ['service 1: the source is removed, so 1 stream is stale until another provider offers the code'],
  );
  await until(() => subscription.state === 'stale', 'the stream is stale');
});
