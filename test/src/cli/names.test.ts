import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const services = [
  { code: 1, name: 'local-time' },
  { code: '10-19', name: 'logs' },
  { code: 4001, name: 'orders', kind: 'queue', storage: 'memory' },
  { code: 4002, name: 'salaries', kind: 'queue', storage: 'memory' },
];
const roles = { root: { subscribe: 'all', provide: 'all', admin: ['view', 'queues'] }, shop: { publish: [4001] } };
const tokens = Object.keys(roles).map((name) => ({
  name,
  role: name,
  sha256: createHash('sha256').update(name).digest('hex'),
}));

test('commands accept names, and a restricted role resolves only those that it may use', async (context) => {
  const { address } = await InProcessDaemon.start(context, services, { access: { roles, tokens } });
  const loginOf = (token: string) => ['--token', token, '--dispatcher', address];
  const expect = async (token: string, words: string, exit: number, text: RegExp) => {
    const command = trunklineInProcess(context, [...words.split(' '), ...loginOf(token)], { input: 'hello\n' });
    assert.equal(await command.exited, exit, `${words}: ${command.err}`);
    assert.match(command.out + command.err, text, words);
  };
  trunkline(context, ['provide', 'local-time', ...loginOf('root'), '--', 'echo', 'noon']);
  await Promise.all([
    expect('shop', 'publish orders', 0, /1 of 1 messages published/),
    expect('shop', 'publish salaries', 2, /no queue that you may use is named "salaries"/),
    expect('root', 'sub logs', 2, /several codes: use one of 10-19/),
    expect('root', 'declare 4003 --name mails --options {"storage":"memory"}', 0, /queue 4003 declared/),
  ]);
  await expect('root', 'declare mails --options {"storage":"memory","maxMessages":5}', 0, /queue 4003 declared/);
  await Promise.all([
    expect('root', 'request local-time --timeout 30s', 0, /noon/),
    expect('root', 'peek orders', 0, /hello/),
    expect('root', 'queues', 0, /^4003 +mails +memory +0 of 5 +0 B of 256 MiB +- +- +0$/m),
    expect('root', 'nodes', 0, /not part of a cluster/),
  ]);
});
