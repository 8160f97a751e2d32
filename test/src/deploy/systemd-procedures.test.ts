import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { read } from '../docs/repository.js';
import { linkPackage, start, stepsOf } from '../docs/steps.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { type RunningCommand, repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { createSystemFolders, under, unitCommand } from './systemd.js';

const TOKEN = 'the-token-of-the-tutorial';

const commandsOf = (markdown: string) => stepsOf(markdown).flatMap((step) => ('command' in step ? step.command : []));

/** Returns the commands of the first section of the deployment page that has this heading. */
const procedure = (heading: string) =>
  commandsOf(read('docs/deployment.md').split(`\n### ${heading}\n`)[1]!.split('\n##')[0]!);

/** Installs the service as the tutorial does, with its last configuration on free ports. */
async function installService(t: TestContext) {
  const [folder, root] = [temporaryFolder(t), temporaryFolder(t)];
  createSystemFolders(root);
  const ports = new Map<string, number>();
  for (const port of ['7400', '7480', '7481']) ports.set(port, await freePort());
  const tutorial = read('examples/weather/README.md').replace(/(?<=:)74\d\d\b/g, (port) => String(ports.get(port)));
  const files = stepsOf(tutorial).flatMap((step) =>
    'file' in step && step.file === 'trunkline.json' ? step.text : [],
  );
  const configuration = files.at(-1)!;
  writeFileSync(join(folder, 'trunkline.json'), configuration);
  writeFileSync(join(folder, 'trunkline-token'), `${TOKEN}\n`);

  const variables = `PATH=${root}/usr/local/bin:$PATH TRUNKLINE_DISPATCHER=tcp://127.0.0.1:${ports.get('7400')}`;
  const shell = (command: string) => start(t, `export ${variables}; ${command}`, folder);
  let service: RunningCommand;
  const run = async (command: string, exit = 0): Promise<string> => {
    const [, verb] = /^systemctl (\w+)/.exec(command) ?? [];
    if (verb === 'start' || verb === 'enable') {
      service = shell(unitCommand(root, 'ExecStart'));
      await service.until(() => service.err.includes('dispatcher started'), 'the service has started');
      return service.err;
    }
    if (verb === 'stop') service.child.kill('SIGTERM');
    const step = verb === 'stop' ? service : shell(verb ? unitCommand(root, 'ExecReload') : under(root, command));
    assert.equal(await step.exited, exit, `${command}\n${step.out}${step.err}`);
    return step.out + step.err;
  };
  await run(linkPackage(repository));
  const [withoutPage] = tutorial.split('\n### Deploy the page\n');
  for (const command of commandsOf(withoutPage!))
    if (command.startsWith('sudo ')) await run(command.slice('sudo '.length));

  const call = async (path: string, init: RequestInit = {}) => {
    const headers = { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json', connection: 'close' };
    return (await fetch(`http://127.0.0.1:${ports.get('7480')}${path}`, { ...init, headers })).json();
  };
  return {
    root,
    run,
    publish: () => call('/queues/orders', { method: 'POST', body: '{}' }),
    orders: async () => ((await call('/api/queues')) as { items: { messages: number }[] }).items[0]!.messages,
    setQueueOptions: (options: string) =>
      writeFileSync(
        join(root, 'etc/trunkline/trunkline.json'),
        configuration.replace('"kind": "queue"', `"kind": "queue", ${options}`),
      ),
  };
}

test('the systemd procedures work after the tutorial', requires('linux', 'bash', 'coreutils'), async (t) => {
  const { root, run, publish, orders, setQueueOptions } = await installService(t);
  for (let count = 0; count < 3; count++) await publish();

  await t.test('a reload fails if the dispatcher refuses the file, and otherwise applies it', async () => {
    const [reload] = procedure('Reload');
    setQueueOptions('"maxMessages": 1, "full": "dropOldest"');
    assert.match(await run(reload!, 3), /CONFIG_INVALID.*4002/s);
    setQueueOptions('"maxMessages": 100');
    assert.match(await run(reload!), /orders.*maxMessages/);
  });

  await t.test('the check finds the token', async () => {
    const [check] = procedure('Check, back up and restore');
    assert.doesNotMatch(await run(check!), /token/);
  });

  await t.test('a restore replaces the store of the service, and keeps its other files', async () => {
    const other = join(root, 'var/lib/trunkline/other');
    writeFileSync(other, '');
    for (const command of procedure('Check, back up and restore')) {
      if (command.startsWith('systemctl stop')) await publish();
      await run(command);
    }
    assert.equal(await orders(), 3);
    assert.ok(existsSync(other));
  });

  await t.test("restore warns if the configuration's directory depends on a variable that is not set", async () => {
    const output = await run('trunkline restore queues.backup --config /etc/trunkline/trunkline.json');
    assert.match(output, /warning: STATE_DIRECTORY is not set, so "dataDirectory" is \S+etc\/trunkline\/data;/);
  });
});
