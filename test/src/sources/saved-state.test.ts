import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { SourceStateFile } from '../../../dispatcher/dist/daemon/source-state-file.js';
import { SavedBudget } from '../../../dispatcher/dist/sources/process/saved-budget.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';
import { isRecord, type SavedRecord } from '../../../dispatcher/dist/sources/records.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, definitionOf, observe } from './harness.js';
import { Rotation, startMockAuthority } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

/** Returns the state of a source that has been offered the given records. */
function stateOf(records: readonly SavedRecord[], { name = 'api', token = 'configured', secret = 'one' } = {}) {
  const oauth = { url: 'https://login.example/token', form: { refresh_token: token, client_secret: secret } };
  const { sources } = definitionOf({
    sources: { [name]: { http: 'https://api.example', budget: '1/1s', oauth } },
    services: [{ code: 1, source: { name, path: '/', every: '1s' } }],
  });
  const state = new StoredState(async () => {});
  state.bind(name, sources[name]!);
  for (const own of state.records) for (const record of records) if (record.id === own.id) own.adopt(record);
  return state;
}

const sealed = (state: StoredState) => state.records.map((record) => record.seal());

test('a saved token survives a new name and client secret, but not a newly configured token', async () => {
  const state = stateOf([]);
  await state.save('token', 'rotated');
  const records = sealed(state);
  assert.equal(stateOf(records, { name: 'renamed', secret: 'two' }).get('token'), 'rotated');
  assert.equal(stateOf(records, { token: 'another' }).get('token'), undefined);
  const forged = records.map((record) => ({ ...record, version: record.version + 1 }));
  assert.equal(stateOf(forged).get('token'), undefined);
});

test('the latest event IDs are saved if not all fit, and never displace the token', async () => {
  const state = stateOf([]);
  await state.save('token', 'rotated');
  for (let stream = 0; stream < 100; stream++) state.set(`stream ${stream}`, 'x'.repeat(1000));
  state.set('stream 0', 'latest');
  const records = sealed(state);
  assert.ok(records.every(isRecord));
  const restored = stateOf(records);
  const lengths = ['token', 'stream 0', 'stream 1', 'stream 99'].map((name) => restored.get(name)?.length);
  assert.deepEqual(lengths, [7, 6, undefined, 1000]);
});

test('the state file of format 1 can be read', () => {
  const records = new SourceStateFile(join(repository, 'test/fixtures/source-state-1'), false, silentLog).read();
  const state = stateOf(records);
  assert.deepEqual([state.get('token'), state.get('stream')], ['rotated', 'event 7']);
  assert.deepEqual(
    records.slice(2).map(({ id }) => id),
    ['resumed-1', 'credentials-1'],
  );
});

test('a budget that was saved in format 1 can be read', () => {
  const file = new SourceStateFile(join(repository, 'test/fixtures/source-state-1-budget'), false, silentLog);
  const saved = new SavedBudget(stateOf(file.read()), { reportSoon() {}, hasStored: () => true }, { now: () => 0 });
  const levels: number[] = [];
  saved.bucket = { level: 10, quota: undefined, lowerTo: (left) => levels.push(left) };
  saved.restore();
  assert.deepEqual(levels, [7]);
});

test('a quota that was saved in format 1 can be read', () => {
  const file = new SourceStateFile(join(repository, 'test/fixtures/source-state-1-quota'), false, silentLog);
  const saved = new SavedBudget(stateOf(file.read()), { reportSoon() {}, hasStored: () => true }, { now: () => 0 });
  saved.restore();
  assert.equal(saved.quota.left({ requests: 20, per: Number.POSITIVE_INFINITY, burst: 1 }), 17);
});

test('an unreadable state file is kept under another name', async (t) => {
  const folder = temporaryFolder(t);
  writeFileSync(join(folder, 'source-state.json'), '{"format":2}');
  const file = new SourceStateFile(folder, false, silentLog);
  await file.write(file.read());
  assert.equal(readFileSync(join(folder, 'source-state.json.unreadable'), 'utf8'), '{"format":2}');
});

test('a trial, a start, kill -9 and a restart need no new authorization', async (t) => {
  const rotation = await Rotation.start(t, await startMockAuthority(t));
  await rotation.tryAndRestart(await rotation.prepare('a'));
});

test('without a data directory, check refuses a refresh token and a trial leaves it alone', async (t) => {
  const authority = await startMockAuthority(t);
  const rotation = await Rotation.start(t, authority);
  const system = await rotation.prepare('a', undefined, { dataDirectory: undefined });
  const check = trunkline(t, ['check', system.file]);
  const { exit, text } = await rotation.try(system);
  assert.deepEqual([exit, await check.exited, authority.issued.length], [1, 2, 1]);
  assert.match(text, /could use up the refresh token.*set "dataDirectory"/);
  assert.match(check.out + check.err, /refresh_token: the server may replace this token.* add "dataDirectory"/);
});

test('a separate runner leaves its refresh token alone while no dispatcher can store the next one', async (t) => {
  const authority = await startMockAuthority(t);
  const rotation = await Rotation.start(t, authority);
  const file = join(temporaryFolder(t), 'runner.json');
  writeFileSync(file, JSON.stringify(rotation.configuration('external')));
  const local = await InProcessDaemon.start(t, [{ code: 2, keep: 'last' }]);
  trunkline(t, ['sources', '--config', file, '--dispatcher', local.address]);
  await until(() => local.dispatcher.registry.offers.of(2).length > 0, 'the runner serves the code', PATIENCE);
  const { reasons, texts } = observe(await connectClient(t, local.address), 2);
  await until(() => /"dataDirectory"/.test(reasons.join()) || texts.length > 0, 'the first poll', PATIENCE);
  assert.deepEqual([texts, authority.issued.length], [[], 1]);
});
