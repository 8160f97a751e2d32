// Which reloads keep the results of a source.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { changedSources } from '../../../dispatcher/dist/sources/changed-values.js';
import { until } from '../support/wait.js';
import { observe, startSources } from './harness.js';
import { SimulatedApi } from './simulated-api.js';
import { sourceWith } from './simulated-clients.js';

test('new limits and unrelated error rules keep results and schedules', async () => {
  const errors = JSON.parse('[{"has":"/error","then":"retry"}]');
  const api = new SimulatedApi({ budget: '100/1d' }, { every: '1h' });
  const { events } = api.subscribe(1);
  for (const change of [
    { timeout: '3s' },
    { burst: 3, concurrency: 1 },
    { maxBody: '1MiB', proxy: false },
    { errors },
  ]) {
    await api.run(1000);
    assert.ok(api.source.renew(sourceWith({ budget: '200/1d', ...change })));
  }
  await api.run(10);
  assert.deepEqual([api.timesOf(1), events], [[0, 3600], ['1']]);
});

test('a new error rule applies to the results that it matches, and a larger budget at once', async () => {
  const api = new SimulatedApi({ budget: '2/1d', burst: 2 }, { every: '1h' });
  api.answer = ({ path }) => ({ body: path === '/1' ? '{"error":"busy"}' : '2' });
  const [first] = [1, 2, 3].map((id) => api.subscribe(id));
  await api.run(100);
  api.source.renew(sourceWith({ errors: JSON.parse('[{"has":"/error","then":"retry"}]') }));
  await api.run(5);
  assert.deepEqual(
    [1, 2, 3].map((id) => api.timesOf(id)),
    [[0, 100], [0], [100]],
  );
  assert.match(first!.events.at(-1)!, /^stale: .* reported an error/);
});

test('any change to what a source sends may select another account', () => {
  const parse = (source: object, KEY: string) => {
    const sources = { feed: { websocket: 'ws://127.0.0.1', ...source } };
    const input = { listen: ['tcp://127.0.0.1:0'], sources, services: [{ code: 1, source: { name: 'feed' } }] };
    const bytes = Buffer.from(JSON.stringify(input).replaceAll('%{', '${'));
    return parseConfiguration(bytes, { baseDirectory: '/', environment: { KEY } }).configuration.sources;
  };
  const places = [
    (value: string) => ({ oauth: { url: 'http://127.0.0.1', form: { password: value } } }),
    (value: string) => ({ headers: { authorization: value } }),
    (value: string) => ({ open: [{ login: value }] }),
    (value: string) => ({ query: { keyword: value } }),
    (value: string) => ({ headers: { 'x-session': value } }),
    (value: string) => ({ websocket: `ws://127.0.0.1/?author=${value}` }),
  ];
  for (const place of places) {
    const isOutdated = (before: string, after: string) => {
      const { outdated, restarted } = changedSources(parse(place(before), 'a'), parse(place(after), 'b'));
      return [outdated.has(1), restarted.has(1)];
    };
    assert.deepEqual(isOutdated('key-%{KEY}', 'key-%{KEY}'), [true, true]);
    assert.deepEqual(isOutdated('north', 'south'), [true, true]);
    assert.deepEqual(isOutdated('%{KEY}', 'a'), [false, false]);
  }
});

test('a polled command keeps its result when its timeout changes', async (t) => {
  const source = { command: [process.execPath, '-p', 'process.pid'], every: '1h' };
  const { client, reload } = await startSources(t, {}, [{ code: 1, source }]);
  const seen = observe(client, 1);
  await until(() => seen.texts.length === 1, 'the command has run');
  await reload({}, [
    { code: 1, source: { ...source, timeout: '2m' } },
    { code: 2, source },
  ]);
  const added = observe(client, 2);
  await until(() => added.texts.length === 1, 'the reload is applied');
  assert.equal(seen.texts.length, 1);
});
