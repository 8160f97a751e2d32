import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import type { Overview } from '../../../../dispatcher/dist/admin/views/overview.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

const settings = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', dataDirectory: 'data' };

/** Returns the rows of the problem list, and the kinds of configuration problem that the metrics count. */
async function reportOf({ dispatcher }: InProcessDaemon) {
  const get = (path: string) => fetch(dispatcher.httpAddress + path);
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
