import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { ResultRecords } from '../../../dispatcher/dist/protocol/sources/result-records.js';
import { SourceRunner } from '../../../dispatcher/dist/sources/process/runner.js';
import { isRecord } from '../../../dispatcher/dist/sources/records.js';
import { restartAndReload } from './daily-polls.js';
import { definitionOf } from './harness.js';
import { fixtureOf, HOUR, machineOf, SOURCE } from './saving-machine.js';
import { SimulatedApi } from './simulated-api.js';

test('five daily polls cost five requests through a restart and a reload', (t) => restartAndReload(t, 1));

test('a saved result is live, and its schedule and validators continue', async (t) => {
  const start = machineOf(t);
  const first = start();
  first.answer = () => ({ body: '7', headers: { etag: 'v7' } });
  await first.read();
  const api = start({ downtime: 597 });
  assert.deepEqual(await api.read(), ['7']);
  await api.run(HOUR);
  assert.deepEqual([api.timesOf(1), api.requests[0]!.etag], [[3000], 'v7']);
});

test('an overdue result is shown only as stale, while its poll fails or waits', async (t) => {
  const start = machineOf(t);
  await start().read();
  const failing = start({ downtime: HOUR });
  failing.answer = () => ({ status: 500 });
  assert.deepEqual(await failing.read(), ['1', 'stale: api: the source answered 500']);
  const waiting = start({ source: { budget: '1/1d' } });
  await waiting.read(2);
  assert.match((await waiting.read()).join(), /^1,stale: api: polling is late/);
  const working = start();
  working.answer = () => ({ body: '2' });
  assert.deepEqual(await working.read(), ['2']);
});

test('a result is polled again after damage, or with another credential, request or selection', async (t) => {
  const start = machineOf(t);
  const first = start();
  await first.read();
  const saved = first.record.current;
  for (const change of [
    { source: { query: { key: 'two' } } },
    { source: { headers: { site: 'b' } } },
    { service: { path: '/v2/{id}' } },
    { service: { body: '/a' } },
    { saved: { ...saved, data: saved.data.slice(0, -4) } },
    { downtime: -HOUR },
  ]) {
    const api = start({ saved, ...change });
    await api.read();
    assert.deepEqual([api.requests.length, api.logs.length], [1, 1], JSON.stringify(change));
  }
});

test('invalidate discards the saved results of a batch, also without subscribers', async (t) => {
  const start = machineOf(t);
  const service = { path: '/?ids={$keys}', each: '/*', batch: { key: '{id}', at: '#' } };
  const polled = async () => {
    const api = start({ service });
    api.answer = () => ({ body: '{"1":10,"2":20}' });
    assert.deepEqual([await api.read(1), await api.read(2)], [['10'], ['20']]);
    return api.requests.length;
  };
  assert.deepEqual([await polled(), await polled()], [2, 0]);
  start({ service }).invalidate(2);
  assert.equal(await polled(), 1);
  start({ service }).invalidate();
  assert.equal(await polled(), 2);
});

test('a full record keeps its results until they are due, also after a restart', (t) => {
  const start = machineOf(t);
  const save = ({ record }: ReturnType<typeof start>, ids: string, size = 80_000) => {
    for (const id of ids)
      record.set(id, '', randomBytes(size).toString('base64'), { date: Date.now(), interval: 1000 * HOUR });
    assert.ok(isRecord(record.current));
    return [...'abc'].filter((id) => record.has(id)).join('');
  };
  const first = start();
  assert.deepEqual([save(first, 'abc'), first.logs.length], ['ab', 1]);
  assert.equal(save(start({ downtime: 0.6 * HOUR }), 'bc'), 'ab');
  const last = start({ downtime: 0.6 * HOUR });
  assert.equal(save(last, 'c'), 'bc');
  // A result that is too large deletes its predecessor.
  assert.deepEqual([save(last, 'b', 140_000), last.logs.length], ['c', 1]);
});

test('a dispatcher limits the total size of results, and drops unused ones first', () => {
  let [now, notes] = [0, 0];
  const records = new ResultRecords({ now: () => now, failures: { note: () => notes++ } } as never, () => {});
  const save = (code: number) => {
    records.exchange([{ id: `results_${code}`, version: 1, data: 'a'.repeat(256 * 1024), stored: 0 }], { bytes: 0 });
    return records.get(`results_${code}`)!.data.length > 1;
  };
  for (let code = 1; code <= 32; code++) assert.ok(save(code));
  assert.deepEqual([save(33), notes], [false, 1]);
  now += 1000 * HOUR;
  assert.ok(save(34));
  records.discard(34, 5);
  assert.deepEqual(records.get('results_34'), { id: 'results_34', version: 5, data: '-' });
});

test('a result of release 1 can be read, but is stale because it may be partial', async (t) => {
  const api = machineOf(t)({ saved: fixtureOf('source-state-1-results') });
  api.answer = () => ({ status: 500 });
  assert.deepEqual((await api.read()).sort(), ['stale: api: the source answered 500', '{"rate":7}']);
});

test('at most 1,024 services of a source save their results, and the log names the others', async () => {
  const warnings: object[] = [];
  const runner = new SourceRunner(new Provider(), { ...silentLog, warn: (fields) => void warnings.push(fields) });
  const services = Array.from({ length: 1025 }, (_, at) => ({
    code: at + 1,
    source: { name: 'api', path: '/', every: '1h' },
  }));
  runner.update(definitionOf({ sources: { api: { http: 'http://127.0.0.1', ...SOURCE } }, services }));
  const { size } = runner.stakes.get('api')!.results;
  await runner.close();
  assert.equal(size, 1024);
  assert.deepEqual(warnings, [
    { source: 'api', code: 1025, problem: 'only 1024 services of a source can save their results' },
  ]);
});

test('the log of a spent budget advises saveResults only if it is not set', async () => {
  for (const saveResults of [false, true]) {
    const api = new SimulatedApi({ budget: '1/1d', saveResults }, { every: '1h' });
    Object.defineProperty(api.source.client.budget, 'exhaustion', { value: 'the budget is spent' });
    for (const id of [1, 2]) api.subscribe(id);
    await api.run(30);
    assert.deepEqual(
      api.warnings.map((each) => /saveResults/.test(JSON.stringify(each))),
      [!saveResults],
    );
  }
});

const BATCH = { path: '/?ids={$keys}', each: '/*', batch: { key: '{id}', at: '#' } };
const loginWith = (more: object) => ({ oauth: { url: 'http://127.0.0.1/token', form: { user: 'board' }, ...more } });

test('a batch behind a login keeps the results of release 1.3.0, also with later options', async (t) => {
  const start = machineOf(t);
  const saved = fixtureOf('source-state-1-login');
  for (const later of [{}, { maxSavedAge: '1d' }]) {
    const api = start({ saved, source: loginWith({ refusalWait: '1m' }), service: { ...BATCH, ...later } });
    api.answer = () => ({ status: 500 });
    assert.ok((await api.read()).includes('7'));
  }
});

test('an empty body that was saved as an empty list is polled again without "emptyBody"', async (t) => {
  const start = machineOf(t);
  const service = { each: '/*', key: '#' };
  const declared = start({ service: { ...service, emptyBody: 'empty' } });
  declared.answer = () => ({});
  await declared.read();
  const api = start({ service });
  api.answer = () => ({ body: '{"a":1}' });
  await api.read();
  assert.equal(api.requests.length, 1);
});

test('a change of "refusalWait" or "success" keeps the saved results, and one of the account names its cause', async (t) => {
  const start = machineOf(t);
  const pollsWith = async (options: object) => {
    const api = start({ source: loginWith(options) });
    api.answer = ({ path }) => ({ body: path === '/token' ? '{"access_token":"secret"}' : '1' });
    assert.deepEqual(await api.read(), ['1']);
    return [api.timesOf(1).length, ...api.logs].join();
  };
  await pollsWith({ refusalWait: '1m' });
  assert.deepEqual([await pollsWith({ refusalWait: '2m' }), await pollsWith({ success: { status: 200 } })], ['0', '0']);
  assert.match(await pollsWith({ form: { user: 'other' } }), /^1,the request, selection or credentials have changed/);
});
