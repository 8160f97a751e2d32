// Current SDKs, edges and runners refuse a dispatcher of 1.5.0, and a current dispatcher refuses its runners.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { bind } from '@trunkline/publisher';
import { FROM_SOURCE, start } from '../python/programs.js';
import { runScript, trunkline } from '../support/command.js';
import { LIMIT } from '../support/process-cluster.js';
import { freePort, ProcessSystem } from '../support/process-system.js';
import { pythonTool, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { entryOf } from './upgraded-cluster.js';
import { buildRelease, current } from './versions.js';

const needs = requires('git', 'git-history');
// The tests are skipped if the release cannot be built.
const released = needs.skip ? current : await buildRelease('1.5.0');

const TOO_OLD = /the dispatcher at \S+ runs Trunkline 1\.x, but this process runs 2\.\S+: upgrade the dispatcher first/;

async function startOld(services: ProcessSystem['configuration']['services'] = [{ code: 1 }]): Promise<ProcessSystem> {
  const system = await ProcessSystem.start({ services }, { running: false });
  await system.startDispatcher(entryOf(released));
  return system;
}

function runSources(t: TestContext, command: string, { folder, address }: ProcessSystem) {
  const file = join(folder, 'sources.json');
  const services = [{ code: 1, providers: 'dynamic', source: { name: 'api', path: '/', every: '1h' } }];
  writeFileSync(file, JSON.stringify({ sources: { api: { http: 'http://127.0.0.1:1', budget: '1/1s' } }, services }));
  return runScript(t, [command, 'sources', '--config', file, '--dispatcher', address]);
}

test('the SDKs, the command line and a runner fail at an old dispatcher, and name both versions', needs, async (t) => {
  await using old = await startOld();
  for (const connect of [current.subscribe, current.publish])
    await assert.rejects(connect(old.address), { code: 'VERSION_UNSUPPORTED', message: TOO_OLD });
  const commands = [['status'], ['request', '1']].map((words) => trunkline(t, [...words, '--dispatcher', old.address]));
  for (const command of [...commands, runSources(t, current.command, old)]) {
    assert.equal(await command.exited, 1, command.err);
    assert.match(command.err, TOO_OLD);
  }
});

test('a provider that listens refuses an old dispatcher, which connects again after its rollback', needs, async () => {
  const address = `tcp://127.0.0.1:${await freePort()}`;
  await using provider = await bind(address);
  const errors: string[] = [];
  provider.on('error', ({ message }) => errors.push(message));
  await using old = await startOld([{ code: 1, providers: [address] }]);
  await until(() => TOO_OLD.test(old.dispatcher.stderr), 'the dispatcher logs the refusal', LIMIT);
  assert.match(errors.join(), TOO_OLD);
  await provider.close();
  const { bind: bindOld } = await import(pathToFileURL(join(released.root, 'publisher-sdk/dist/index.js')).href);
  await using rolledBack = await bindOld(address);
  await until(() => rolledBack.state === 'connected', 'the dispatcher has connected', LIMIT);
  assert.equal(errors.length, 1);
});

test('an edge reports an old central dispatcher, and connects once that has been upgraded', needs, async () => {
  await using central = await startOld();
  await using edge = await ProcessSystem.start({
    services: [{ code: 1, providers: [{ address: central.address, kind: 'dispatcher' }] }],
  });
  const problems = async () => JSON.stringify(await edge.query({ show: 'overview' }));
  await edge.logged('the upstream dispatcher is too old');
  assert.match(edge.dispatcher.stderr, TOO_OLD);
  const answer = (await edge.client({ onWaiting() {} })).request(1, { timeoutMs: 2 * LIMIT });
  assert.match(await problems(), TOO_OLD);
  await central.restartDispatcher();
  (await central.publisher()).provideCall(1, () => 'upgraded');
  assert.equal((await answer).text(), 'upgraded');
  assert.doesNotMatch(await problems(), TOO_OLD);
  assert.equal(edge.logs('the upstream dispatcher is too old').length, 1);
});

test('a dispatcher refuses an old runner, and both log the versions', needs, async (t) => {
  await using system = await ProcessSystem.start({ services: [{ code: 1 }] });
  const runner = runSources(t, released.command, system);
  assert.equal(await runner.exited, 1, runner.err);
  await system.logged('refused a source runner');
  for (const log of [runner.err, system.dispatcher.stderr])
    assert.match(log, /the source runner runs Trunkline 1\.x, but the dispatcher runs 2\.\S+: use the same major/);
});

const PYTHON = `
import sys, time, trunkline, trunkline.sync
old, new = sys.argv[1:]
try:
    trunkline.sync.connect(old)
except trunkline.TrunklineError as error:
    print(error)
with trunkline.sync.connect([old, new], on_state=lambda state, _: print("state:", state)):
    print("ready")
    time.sleep(600)
`;

test(
  'a Python client skips an old dispatcher, and outlasts a rollback',
  requires('git', 'git-history', 'python-tools'),
  async (t) => {
    await using old = await startOld();
    await using system = await ProcessSystem.start({ services: [{ code: 1 }] });
    const python = start(t, [pythonTool('python'), '-c', PYTHON, old.address, system.address], { env: FROM_SOURCE });
    await python.until(() => python.out.includes('ready'), 'the client has connected');
    assert.match(python.out, TOO_OLD);
    await system.dispatcher.kill();
    await system.startDispatcher(entryOf(released));
    const refusal = `the dispatcher at ${system.address} runs Trunkline 1.x`;
    await python.until(() => python.err.includes(refusal), 'the client reports the rollback');
    await system.restartDispatcher();
    await python.until(() => python.out.endsWith('state: connected\n'), 'the client has reconnected');
  },
);
