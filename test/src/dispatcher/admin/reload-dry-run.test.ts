import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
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
  assert.deepEqual({ ...done, ended: 1, digest: report.digest }, { ...report, ended: 1 });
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

test('a reload with the digest of a dry run applies only what that has read', async (t) => {
  const [token, secretFile] = ['the-token-of-the-operator', join(temporaryFolder(t), 'secret')];
  writeFileSync(secretFile, 'a'.repeat(32));
  const settingsOf = (user: object) => ({
    tokens: [token],
    access: { roles: { user }, jwt: { secret: `\${file:${secretFile}}`, defaultRole: 'user' } },
  });
  const services = [{ code: '1-2' }];
  const start = () => InProcessDaemon.start(t, services, settingsOf({ subscribe: [1] }));
  const local = await start();
  const write = (user: object) => local.write({ listen: ['tcp://127.0.0.1:0'], services, ...settingsOf(user) });
  const reload = async (fields: object, { address } = local) => {
    await using client = await connect(address, { ...quiet, token });
    const answer = await client.request(0, { params: { do: 'reload', ...fields } });
    return answer.json() as { digest: string; unchanged: boolean };
  };
  const preview = async (daemon = local) => (await reload({ dryRun: true }, daemon)).digest;
  const isRefusedAfter = async (change: () => unknown) => {
    const digest = await preview();
    await change();
    const { configuration } = local.dispatcher;
    await assert.rejects(reload({ digest }), { message: /has changed since the dry run/ });
    assert.equal(local.dispatcher.configuration, configuration);
    assert.equal(local.dispatcher.reloader.refusedAt, undefined);
  };

  // Nobody can compute the digest of a guessed secret, not even with a dispatcher of their own.
  assert.notEqual(await preview(), await preview(await start()));
  write({ subscribe: [1, 2] });
  await isRefusedAfter(() => write({ subscribe: [1, 2], admin: ['queues'] }));
  await isRefusedAfter(() => writeFileSync(secretFile, 'b'.repeat(32)));
  // The same file has other effects once another operator has applied a different one.
  await isRefusedAfter(async () => {
    write({ subscribe: [2] });
    await reload({});
    write({ subscribe: [1, 2], admin: ['queues'] });
  });
  await assert.rejects(reload({ digest: await preview(), all: true }), { code: 'PARAMS_INVALID' });
  assert.equal((await reload({ digest: await preview() })).unchanged, false);
  assert.equal((await reload({ dryRun: true })).unchanged, true);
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
