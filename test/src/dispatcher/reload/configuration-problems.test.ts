import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkFiles } from '@trunkline/dispatcher/internal';
import { connect } from '@trunkline/publisher';
import type { Overview } from '../../../../dispatcher/dist/admin/views/overview.js';
import { expiryText } from '../../../../dispatcher/dist/routing/certificate-expiry.js';
import { adminFetch } from '../../support/admin-token.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository } from '../../support/command.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

const settings = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', dataDirectory: 'data' };

/** Returns the rows of the problem list, and the kinds of configuration problem that the metrics count. */
async function reportOf({ dispatcher }: InProcessDaemon) {
  const get = (path: string) => adminFetch(dispatcher.httpAddress + path);
  const { items } = (await (await get('/api/overview')).json()) as Overview;
  const metrics = await (await get('/metrics')).text();
  const samples = metrics.matchAll(/^trunkline_configuration_problems\{kind="(\w+)"\} ([1-9]\d*)$/gm);
  return {
    rows: items.map(({ severity, text }) => `${severity}: ${text}`),
    counts: Object.fromEntries([...samples].map(([, kind, count]) => [kind, Number(count)])),
  };
}

const nothing = { rows: [], counts: {} };

test('a setting that needs a restart is a problem until it is undone or the dispatcher restarts', async (t) => {
  const local = await InProcessDaemon.start(t, [], settings);
  const changed = { ...settings, dataDirectory: 'other', session: { heartbeat: '3s' }, services: [] };
  const pending = {
    rows: ['warning: a restart is needed to apply the changes to dataDirectory and session.heartbeat'],
    counts: { restart: 2 },
  };
  local.write(changed);
  await local.daemon.planReload();
  assert.deepEqual(await reportOf(local), nothing);
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await reportOf(local), pending);

  local.write({ ...settings, services: [] });
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await reportOf(local), nothing);

  local.write(changed);
  await local.daemon.reloadOrThrow();
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await reportOf(local), pending);
  await local.daemon.stop();
  await local.run();
  assert.deepEqual(await reportOf(local), nothing);
});

test('a reload names a handler module whose file has been edited, until the edit is undone', async (t) => {
  const path = join(temporaryFolder(t), 'first.mjs');
  const source = 'export default () => ({ choose: () => [] });';
  writeFileSync(path, source);
  const local = await InProcessDaemon.start(t, [], { ...settings, modules: { sendHandlers: { mine: { path } } } });
  writeFileSync(path, `${source}\n// An edit.`);
  assert.deepEqual((await local.daemon.planReload()).diff.restart, ['module mine']);
  assert.deepEqual(await reportOf(local), nothing);
  const { diff } = await local.daemon.reloadOrThrow();
  assert.deepEqual([diff.unchanged, diff.restart], [false, ['module mine']]);
  assert.deepEqual((await reportOf(local)).rows, ['warning: a restart is needed to apply the changes to module mine']);
  writeFileSync(path, source);
  assert.equal((await local.daemon.reloadOrThrow()).diff.unchanged, true);
  assert.deepEqual(await reportOf(local), nothing);
});

const DAY = 86_400_000;

test('a certificate is a warning before it expires, and critical afterwards', async (t) => {
  const [certificateFile, keyFile] = ['pem', 'key'].map((kind) => join(repository, `test/fixtures/tls/one.${kind}`));
  const { validFrom, validTo } = new X509Certificate(readFileSync(certificateFile!));
  const end = Date.parse(validTo);
  let date = end - 15 * DAY;
  t.mock.method(Date, 'now', () => date);
  const listen = [{ address: 'wss://127.0.0.1:0', certificateFile, keyFile }];
  const local = await InProcessDaemon.start(t, [], { ...settings, listen });
  const metrics = await (await adminFetch(`${local.dispatcher.httpAddress}/metrics`)).text();
  assert.equal(Number(/lifetime_seconds\{.*\} (\d+)/.exec(metrics)![1]), (end - Date.parse(validFrom)) / 1000);
  assert.deepEqual(await reportOf(local), nothing);
  const text = (verb: string) => `the certificate "CN=localhost" for wss://127.0.0.1:0 ${verb} at 2126-11-27T09:07:12Z`;
  date = end - 13 * DAY;
  assert.deepEqual((await reportOf(local)).rows, [`warning: ${text('expires')}`]);
  date = end + 1000;
  for (const { effects } of [await local.daemon.planReload(), await local.daemon.reloadOrThrow()])
    assert.deepEqual(effects, [{ kind: 'warning', text: `$.listen: ${text('expired')}` }]);
  assert.deepEqual((await reportOf(local)).rows, [`critical: ${text('expired')}`]);
  await local.daemon.stop();
  assert.deepEqual((await checkFiles([local.file]))[0]!.warnings, [{ path: '$.listen', message: text('expired') }]);
  await local.run();
  assert.equal(local.logged.filter(({ msg }) => msg === text('expired')).length, 2);
});

test('a certificate for six days is a warning only on its last day', () => {
  const certificate = {
    usage: 'http',
    path: '',
    subject: 'CN=a',
    validFrom: 0,
    validTo: 6 * DAY,
    validToText: 'noon',
    isLeaf: true,
  };
  assert.equal(expiryText(certificate, 5 * DAY), undefined);
  assert.match(expiryText(certificate, 5 * DAY + 1)!, /expires at noon/);
});

test('warnings about the active configuration are counted, but not quoted', async (t) => {
  const source = { command: ['date'] };
  const services = [{ code: 1, name: 'one', source, providers: 'dynamic' }];
  const local = await InProcessDaemon.start(t, services, settings);
  const warnings = async () => {
    const { rows, counts } = await reportOf(local);
    return [rows.filter((row) => row.startsWith('info')), counts.warning];
  };
  const one = [['info: the configuration has 1 warning'], 1];
  assert.deepEqual(await warnings(), one);
  local.write('{');
  await local.daemon.reload();
  assert.deepEqual(await warnings(), one);
  local.write({ ...settings, services: [] });
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await warnings(), [[], undefined]);
  local.write({ ...settings, services });
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await warnings(), one);
});

test('an orphaned queue is counted until it is configured again', async (t) => {
  const services = [{ code: 1, name: 'jobs', kind: 'queue' }];
  const local = await InProcessDaemon.start(t, services, settings);
  const publisher = await connect(local.address, quiet);
  await publisher.publish(1, { body: 1 });
  await publisher.close();
  local.write({ ...settings, services: [] });
  await local.daemon.reloadOrThrow();
  assert.deepEqual(await reportOf(local), {
    rows: ['warning: jobs (1) is not in the configuration, 1 stored message'],
    counts: { orphaned: 1 },
  });
  local.write({ ...settings, services });
  await local.daemon.reloadOrThrow();
  assert.deepEqual((await reportOf(local)).counts, {});
});
