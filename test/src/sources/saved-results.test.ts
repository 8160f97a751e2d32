import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto';
import { Provider } from '@trunkline/publisher/core';
import { SourceStateFile } from '../../../dispatcher/dist/daemon/source-state-file.js';
import { ResultRecords } from '../../../dispatcher/dist/protocol/sources/result-records.js';
import { ResultRecord } from '../../../dispatcher/dist/sources/process/result-record.js';
import { SourceRunner } from '../../../dispatcher/dist/sources/process/runner.js';
import { isRecord, type SavedRecord } from '../../../dispatcher/dist/sources/records.js';
import { repository } from '../support/command.js';
import { restartAndReload } from './daily-polls.js';
import { definitionOf } from './harness.js';
import { SimulatedApi } from './simulated-api.js';
import { settled, sourceWith } from './simulated-clients.js';

const HOUR = 3600;
const SOURCE = { budget: '100/1s', saveResults: true, query: { key: 'one' } };

/** Returns a function that starts successive processes with one saved record, on a virtual clock. */
function machineOf(t: TestContext) {
  let api: SimulatedApi | undefined;
  let date = 1_800_000_000_000;
  t.mock.method(Date, 'now', () => date + (api?.now ?? 0));
  return ({
    source = {},
    service = {},
    downtime = 0,
    saved = api?.results.get(1)?.current as SavedRecord | undefined,
  } = {}) => {
    date = Date.now() + 1000 * downtime;
    const next = new SimulatedApi({ ...SOURCE, ...source }, { every: '1h', ...service });
    api = next;
    const logs: string[] = [];
    const record = new ResultRecord(1, { changed() {}, log: (_, problem) => logs.push(problem) });
    if (saved !== undefined) record.adopt(saved);
    record.isCurrent = true;
    next.results.set(1, record);
    const read = async (id = 1) => {
      const { events } = next.subscribe(id);
      await settled();
      await next.run(3);
      return events;
    };
    return Object.assign(next, { logs, record, read });
  };
}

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

test('a rotation keeps a value, but does not save it for the new credential', async (t) => {
  const start = machineOf(t);
  const first = start({ source: { headers: { authorization: 'old' } } });
  await first.read();
  const source = { headers: { authorization: 'new' } };
  assert.ok(first.source.renew(sourceWith({ ...SOURCE, ...source })));
  assert.deepEqual([await first.read(), first.requests.length], [['1'], 1]);
  const api = start({ source });
  await api.read();
  assert.equal(api.requests.length, 1);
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

test('a result that is too large deletes its predecessor, and a full record drops the oldest', (t) => {
  const { record, logs } = machineOf(t)();
  for (const id of 'abc') record.set(id, '', randomBytes(80_000).toString('base64'), 0);
  assert.ok(isRecord(record.current));
  record.set('b', '', randomBytes(140_000).toString('base64'), 0);
  assert.deepEqual([[...'abc'].filter((id) => record.has(id)), logs.length], [['c'], 2]);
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

test('a result that was saved in format 1 can be read', async (t) => {
  const folder = join(repository, 'test/fixtures/source-state-1-results');
  const [saved] = new SourceStateFile(folder, false, silentLog, 'results').read();
  const api = machineOf(t)({ saved });
  assert.deepEqual([await api.read(), api.requests], [['{"rate":7}'], []]);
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
