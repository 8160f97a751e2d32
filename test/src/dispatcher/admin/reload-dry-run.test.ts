import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { pushed } from '../../support/pushed.js';

test('a dry run reports the same changes as the reload, without applying them', async (t) => {
  const services = [{ code: 1001 }, { code: 1002 }];
  const local = await InProcessDaemon.start(t, services);
  const provider = await connectProvider(local.address, quiet);
  const client = await connect(local.address, quiet);
  t.after(() => Promise.all([client.close(), provider.close()]));
  for (const code of [1001, 1002]) provider.provide(code, () => () => {});
  const subscriptions = [1001, 1002].map((code) => client.subscribe(code, { params: { code } }, () => {}));
  for (const each of subscriptions) each.on('error', () => {});
  await Promise.all(subscriptions.map((each) => each.accepted()));
  const reload = async (dryRun: boolean) =>
    (await client.request(0, { params: { do: 'reload', dryRun } })).json() as Record<string, unknown>;
  assert.equal((await reload(true)).unchanged, true);
  const listen = ['tcp://127.0.0.1:0'];
  local.write({ listen, services: [{ code: 1001, linger: '3s' }, { code: 1003 }] });
  const report = await reload(true);
  assert.deepEqual([report.added, report.removed, report.ended, report.moved], [['1003'], ['1002'], 1, 0]);
  assert.deepEqual(report.changed, [{ name: '1001', fields: ['linger'] }]);
  assert.deepEqual(
    subscriptions.map(({ state }) => state),
    ['live', 'live'],
  );
  const done = await reload(false);
  assert.deepEqual({ ...done, ended: 1 }, { ...report, ended: 1 });
  assert.equal(done.ended, report.ended);
  local.write('{"services": [');
  await assert.rejects(reload(true), /CONFIG_INVALID|trunkline.json/);
  assert.equal(subscriptions[0]!.state, 'live');
  const log = (await client.request(0, { params: { show: 'audit' } })).json() as { items: { action: string }[] };
  assert.deepEqual(
    log.items.map(({ action }) => action),
    ['reload (dry run)', 'reload', 'reload (dry run)'],
  );
});

test('the configuration view includes defaults and redacts secrets', async (t) => {
  const secret = 'not-to-be-seen';
  const local = await InProcessDaemon.start(t, [{ code: 1001 }], { tokens: [secret], token: secret });
  const client = await connect(local.address, { ...quiet, token: secret });
  t.after(() => client.close());
  const text = (await client.request(0, { params: { show: 'configuration' } })).text();
  assert.equal(text.includes(secret), false, text);
  const shown = JSON.parse(text) as { tokens: string[]; services: { from: number; probeMisses: number }[] };
  assert.deepEqual([shown.tokens, shown.services[0]!.from], [['(hidden)'], 1001]);
  assert.ok(shown.services[0]!.probeMisses > 0);
  const me = (await client.request(0, { params: { show: 'me' } })).json() as { session: number; rights: string[] };
  assert.ok(me.session > 0);
  assert.deepEqual(me.rights, ['view', 'kick', 'reload', 'queues', 'audit', 'metrics', 'backup']);
});

test('a dry run reports a stream that loses its posts and the older responses of its ring', async (t) => {
  const http = '127.0.0.1:0';
  const local = await InProcessDaemon.start(t, [{ code: 1, ...pushed, keep: { ring: 5 } }], { http });
  await using client = await connect(local.address, quiet);
  await client.subscribe(1).accepted();
  const post = {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: '{"body":1}\n{"body":2}\n',
  };
  assert.ok((await fetch(`${local.dispatcher.httpAddress}/services/1/publish`, post)).ok);
  local.write({ listen: ['tcp://127.0.0.1:0'], http, services: [{ code: 1, keep: 'last' }] });
  const plan = (await client.request(0, { params: { do: 'reload', dryRun: true } })).text();
  assert.match(plan, /"moved":0.*1 stream is stale until a provider.*1 stream drops retained responses/);
});
