import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { command, connect } from '@trunkline/subscriber';
import { views } from '../../../../dispatcher/dist/admin/index.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { MemorySystem } from '../../support/memory-system.js';
import { until } from '../../support/wait.js';
import { ask } from './operator.js';

const CODE = 100;
const services = [{ code: CODE, name: 'change-password', serves: 'commands', deadline: '5m' }];
const params = { 'secret-field': 'secret-value' };

test('no view shows the params of a command that hangs', async () => {
  const system = await MemorySystem.start(services);
  system.provider().provideCall(CODE, () => new Promise(() => {}));
  await system.settle();
  command(system.client(), CODE, { params, timeoutMs: 400_000 }).catch(() => {});
  await system.advance(120_000);
  const { server } = system;
  const [stream] = (await ask(server, { show: 'streams' })).items;
  const [caller] = (await ask(server, { show: 'sessions', where: 'requests > 0' })).items;
  const inputs = { code: CODE, line: stream!.line, id: caller!.id };
  const shown = new Map<string, string>();
  for (const show of Object.keys(views))
    shown.set(show, JSON.stringify(await ask(server, { show, ...inputs }).catch(String)));
  for (const [show, text] of shown) assert.doesNotMatch(text, /secret/, show);
  for (const show of ['streams', 'stream', 'session', 'overview', 'providers'])
    assert.match(shown.get(show)!, /\(command\)/, show);
  for (const search of [{ find: 'secret' }, { where: 'params.contains("secret")' }])
    assert.equal((await ask(server, { show: 'streams', ...search })).total, 0);
});

test('a view names the user of a command, and the log has no params', async (t) => {
  const sha256 = createHash('sha256').update('token').digest('hex');
  const roles = { all: { subscribe: 'all', provide: 'all', admin: ['view'] } };
  const access = { roles, tokens: [{ name: 'ada', role: 'all', sha256 }] };
  const local = await InProcessDaemon.start(t, services, { access });
  const options = { ...quiet, token: 'token' };
  const [provider, client] = [await connectProvider(local.address, options), await connect(local.address, options)];
  t.after(() => Promise.all([provider.close(), client.close()]));
  let fail: ((error: Error) => void) | undefined;
  provider.provideCall(CODE, () => new Promise((_, reject) => (fail = reject)));
  const failed = assert.rejects(command(client, CODE, { params }));
  await until(() => fail !== undefined, 'the command has started');
  const { items } = (await client.request(0, { params: { show: 'streams' } })).json() as {
    items: { params: string }[];
  };
  assert.equal(items[0]!.params, '(command of ada)');
  fail!(new Error('failed'));
  await failed;
  assert.doesNotMatch(JSON.stringify(local.logged), /secret-/);
});
