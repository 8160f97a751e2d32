import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { parseEnv } from 'node:util';
import { root } from '../docs/repository.js';
import type { RunningCommand } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { composeFile } from './compose.js';
import { type Container, Containers } from './containers.js';
import { argumentsOf, TRUNKLINE } from './dockerfile.js';

export const TOKEN = 'a-token-from-a-secret-file';
export const CONTAINERS = requires('docker-compose', 'nats-server-current', 'network-namespaces', 'mount-namespaces');
export const DISPATCHER = [...TRUNKLINE, ...argumentsOf('CMD')];
const LIMIT = 120_000;

/** Returns new contents of `nats.env`. */
export const natsVariables = () =>
  parseEnv(execFileSync('sh', ['deploy/cluster/nats-env.sh'], { cwd: root, encoding: 'utf8' })) as Record<
    string,
    string
  >;

/** Returns the containers that `deploy/cluster/compose.yaml` describes. */
export function composeContainers(variables = natsVariables()): Record<string, Container> {
  const { services, configs } = composeFile('deploy/cluster/compose.yaml');
  const entries = Object.entries(services).map(([name, service]) => {
    const { build, command, secrets = [], tmpfs = [] } = service;
    const hasVariables = service.env_file?.some(({ path }) => path.endsWith('/secrets/nats.env'));
    const environment = { ...(hasVariables && variables), ...service.environment };
    const mounts = (kind: string) => (service.volumes ?? []).filter(({ type }) => type === kind);
    const volumes = mounts('volume');
    const files = Object.fromEntries([
      ...mounts('bind').map(({ source, target }) => [
        `${target}/trunkline.json`,
        readFileSync(`${source}/trunkline.json`, 'utf8'),
      ]),
      ...(service.configs ?? []).map(({ source, target }) => [target, readFileSync(configs[source]!.file, 'utf8')]),
      ...secrets.map(({ target }) => [target, `${TOKEN}\n`]),
    ]);
    const start = build === undefined ? ['nats-server', ...command!] : DISPATCHER;
    return [name, { command: start, environment, files, volumes: [...volumes.map(({ target }) => target), ...tmpfs] }];
  });
  return Object.fromEntries(entries);
}

/** Starts all containers at once, checks their health, publishes, kills the home and consumes from the other nodes. */
export async function checkTakeover(described: Readonly<Record<string, Container>>): Promise<void> {
  const client = { command: [], environment: { TRUNKLINE_TOKEN: TOKEN }, files: {}, volumes: [] };
  await using containers = new Containers({ ...described, client });
  const running = new Map(Object.keys(described).map((name) => [name, containers.run(name)]));
  const nodes = Object.keys(described).filter((name) => described[name]!.command === DISPATCHER);
  assert.equal(nodes.length, 3);
  const logs = () => [...running].map(([name, { err }]) => `${name}:\n${err.slice(-1500)}`).join('\n');
  const succeed = async (command: RunningCommand) => {
    await until(() => command.ended !== undefined, 'the command exits', LIMIT).catch(() => {});
    assert.equal(command.ended, 0, `${command.out}${command.err}\n${logs()}`);
    return command;
  };
  const trunkline = (at: readonly string[], args: readonly string[], input = '') => {
    const addresses = at.map((name) => `tcp://${name}:7400`).join();
    return succeed(containers.run('client', [...TRUNKLINE, ...args, '--dispatcher', addresses], input));
  };

  // Like a load balancer or the kubelet, ask for readiness from another host and without a token.
  const waitUntilReady = `for (const node of process.argv.slice(1))
    while (!(await fetch(\`http://\${node}:7480/readyz\`).catch(() => ({}))).ok) await new Promise((r) => setTimeout(r, 100));`;
  await succeed(containers.run('client', ['node', '--input-type=module', '-e', waitUntilReady, ...nodes]));
  await Promise.all(nodes.map((name) => succeed(containers.run(name, argumentsOf('HEALTHCHECK')))));

  const bodies = Array.from({ length: 100 }, (_, index) => `job ${index}`);
  await trunkline(nodes, ['publish', '4001'], `${bodies.join('\n')}\n`);
  const list = async (at: readonly string[]): Promise<Record<string, unknown>[]> =>
    JSON.parse((await trunkline(at, ['nodes', '--json'])).out);
  let home = '';
  const hasRoles = async () => {
    const rows = await list(nodes);
    home = rows.find(({ queues }) => queues === 'home')?.node as string;
    return home !== undefined && rows.filter(({ queues }) => queues === 'standby').length === 2;
  };
  await until(hasRoles, 'there are a home and two standbys', LIMIT);
  // A node falls back to NATS if it cannot reach the address of another node.
  for (const { self, address } of await list([home])) {
    if (!self) assert.match(address as string, /^tcp:/);
  }

  await running.get(home)!.kill('SIGKILL');
  const others = nodes.filter((name) => name !== home);
  const consumer = await trunkline(others, [
    'consume',
    '4001',
    '--group',
    'workers',
    '--count',
    '100',
    '--output',
    'body',
  ]);
  assert.deepEqual(consumer.lines, bodies);
  assert.equal(await containers.run(home, argumentsOf('HEALTHCHECK')).exited, 1);
  for (const name of others) assert.equal(await running.get(name)!.kill('SIGTERM'), 0, logs());
}
