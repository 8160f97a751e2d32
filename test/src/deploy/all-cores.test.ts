import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { read, section } from '../docs/repository.js';
import { linkPackage, start, stepsOf } from '../docs/steps.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { type RunningCommand, repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';
import { requires, SERVER_PATH } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { createSystemFolders, settingOf, under, unitCommand } from './systemd.js';

const commands = stepsOf(section(read('docs/cluster.md'), '## Using all cores of one machine')).flatMap((step) =>
  'command' in step ? step.command : [],
);

/** Installs the files as the manual does. To use free ports, an instance's name is its whole port number. */
async function install(t: TestContext, home: number) {
  const [folder, root] = [temporaryFolder(t), temporaryFolder(t)];
  createSystemFolders(root);
  const natsPort = await freePort();
  const moved = (text: string) =>
    text
      .replace(/:84\$\{\w+\}/, ':0')
      .replace(/:74(?=[$%])/g, ':')
      .replace(':4223', `:${natsPort}`)
      .replace(/(?<=:)7401\b|(?<="n|INSTANCE=)01/g, String(home));
  mkdirSync(join(folder, 'deploy/cores'), { recursive: true });
  for (const file of ['trunkline-nats.service', 'cores/trunkline@.service', 'cores/node.json', 'cores/nats.conf']) {
    const text = moved(read(`deploy/${file}`));
    writeFileSync(join(folder, 'deploy', file), file.endsWith('.service') ? text : under(root, text));
  }
  const shell = (command: string) => start(t, `PATH="${root}/usr/local/bin:${SERVER_PATH}"; ${command}`, folder);
  const run = async (command: string) => {
    const running = shell(command);
    assert.equal(await running.exited, 0, `${command}\n${running.out}${running.err}`);
    return running.out + running.err;
  };
  const prefix = join(root, 'opt/trunkline');
  await run(`mkdir -p ${prefix} && cd ${prefix} && ${linkPackage(repository)}`);
  const enabling = commands.findIndex((command) => command.startsWith('systemctl enable'));
  // The link above replaces the first command, `npm install`. The fixed secret looks like a number to NATS.
  for (const command of commands.slice(1, enabling)) {
    await run(under(root, command.replace('openssl rand -hex 32', `echo ${'1e'.repeat(32)}`)));
  }
  const variables = commands.filter((command) => command.startsWith('export ')).join('; ');
  return { root, shell, run, operate: (command: string) => run(under(root, moved(`${variables}; ${command}`))) };
}

test(
  'instances of the template unit form a cluster',
  requires('linux', 'bash', 'coreutils', 'nats-server'),
  async (t) => {
    const instances = [await freePort(), await freePort()] as const;
    const { root, shell, run, operate } = await install(t, instances[0]);
    const startUnit = async (unit: string, command: string, ready: string): Promise<RunningCommand> => {
      const service = shell(`set -a; . ${settingOf(root, unit, 'EnvironmentFile')}; ${command}`);
      await service.until(() => service.err.includes(ready), `${unit} has started`);
      return service;
    };
    await startUnit('trunkline-nats', `exec ${settingOf(root, 'trunkline-nats', 'ExecStart')}`, 'Server is ready');
    const units = instances.map((instance) => `trunkline@${instance}`);
    const nodes = await Promise.all(
      units.map((unit) =>
        startUnit(
          unit,
          `${settingOf(root, unit, 'Environment')}; ${unitCommand(root, 'ExecStart', unit)}`,
          'dispatcher started',
        ),
      ),
    );
    await until(async () => JSON.parse(await operate('trunkline nodes --json')).length === 2, 'both nodes are listed');

    await operate(`echo job | trunkline publish 4001 --dispatcher tcp://127.0.0.1:${instances[1]}`);
    assert.ok(existsSync(join(root, `var/lib/trunkline-${instances[0]}/queues.db`)));

    const file = join(root, 'etc/trunkline/node.json');
    writeFileSync(file, readFileSync(file, 'utf8').replace('"last"', '"none"'));
    for (const unit of units) assert.match(await run(unitCommand(root, 'ExecReload', unit)), /prices \(keep\)/);
    await operate(commands.find((command) => command.includes('trunkline check'))!);

    for (const node of nodes) assert.equal(await node.kill('SIGTERM'), 0, node.err);
  },
);
