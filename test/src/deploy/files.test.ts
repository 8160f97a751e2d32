import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { minimal, parse } from '../dispatcher/config/helpers.js';
import { read, root } from '../docs/repository.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { composeFile } from './compose.js';
import { argumentsOf, checkEntryPoint, TRUNKLINE } from './dockerfile.js';

test('systemd accepts the units without warnings', requires('systemd'), () => {
  const units = ['trunkline', 'trunkline-nats', 'cores/trunkline@01'].map((name) =>
    join(root, `deploy/${name}.service`),
  );
  const { status, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', ...units], { encoding: 'utf8' });
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stderr, /trunkline\S*\.service/);
});

test('the template unit has the sandbox of the single unit', () => {
  const sandboxOf = (unit: string) => /^LoadCredential=.*/ms.exec(read(`deploy/${unit}.service`))![0];
  assert.equal(sandboxOf('cores/trunkline@'), sandboxOf('trunkline'));
});

const DRAIN = parse(minimal).drain / 1000;
const seconds = (file: string, pattern: RegExp) => Number(pattern.exec(read(`deploy/${file}`))![1]);

test('no deployment kills a single dispatcher during the default drain', () => {
  assert.doesNotMatch(read('deploy/trunkline.json'), /"drain":/);
  for (const file of ['trunkline.service', 'compose.yaml', 'Dockerfile'])
    assert.ok(seconds(file, /(?:TimeoutStopSec=|stop_grace_period: |--stop-timeout )(\d+)/) >= DRAIN + 10, file);
});

test('no deployment kills a cluster node before its own shutdown timeout', () => {
  for (const [file, configuration] of [
    ['cluster/node.conf', 'cluster/trunkline.json'],
    ['cluster/compose.yaml', 'cluster/trunkline.json'],
    ['cores/trunkline@.service', 'cores/node.json'],
    ['kubernetes.yaml', 'kubernetes.yaml'],
  ] as const) {
    const allowed = seconds(file, /(?:TimeoutStopSec=|stop_grace_period: |terminationGracePeriodSeconds: )(\d+)/);
    const delay = seconds(configuration, /"shutdownDelay": "(\d+)s"/);
    assert.ok(allowed > delay + DRAIN + 60, file);
    assert.doesNotMatch(read(`deploy/${configuration}`), /"drain":/);
  }
});

test("systemd accepts the unit with a cluster node's drop-in", requires('systemd'), (context) => {
  const unit = join(temporaryFolder(context), 'trunkline.service');
  cpSync(join(root, 'deploy/trunkline.service'), unit);
  cpSync(join(root, 'deploy/cluster/node.conf'), `${unit}.d/node.conf`);
  const env = { ...process.env, SYSTEMD_LOG_LEVEL: 'debug' };
  const { status, stdout, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', unit], {
    encoding: 'utf8',
    env,
  });
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stderr, /node\.conf:\d+:/);
  assert.ok(stdout.includes(`Environment: TRUNKLINE_NODE=${hostname().split('.')[0]}\n`));
  assert.match(stdout, /TimeoutStopSec: 1min 30s\n/);
});

test('the cluster nodes have the container settings of the single node', requires('docker-compose'), () => {
  const { trunkline: single } = composeFile('deploy/compose.yaml').services;
  const { services } = composeFile('deploy/cluster/compose.yaml');
  const individual = ['image', 'networks', 'ports', 'volumes', 'stop_grace_period'];
  const shared = Object.entries(single!).filter(([key]) => !individual.includes(key));
  for (const name of ['node1', 'node2', 'node3']) {
    assert.deepEqual(services[name], { ...services[name], ...Object.fromEntries(shared) });
  }
});

test('the unit and the image start the same command', () => {
  const command = [...TRUNKLINE, ...argumentsOf('CMD')].join(' ');
  assert.ok(read('deploy/trunkline.service').includes(`\nExecStart=/usr/bin/env ${command}\n`));
});

test("the image's entry point runs the shipped configuration and receives signals", requires('linux'), (context) =>
  checkEntryPoint(context, temporaryFolder(context), (text) =>
    text.replace('/opt/trunkline/node_modules/trunkline', root).replace('/etc/trunkline', join(root, 'deploy')),
  ),
);

test('each pod of the StatefulSet gets its own node name and address from one file', () => {
  const [, file] = /trunkline\.json: \|\n(.*?)\n---/s.exec(read('deploy/kubernetes.yaml'))!;
  const readKeyFile = (path: string) =>
    path.endsWith('/nats-url') ? 'nats://trunkline:secret@nats:4222' : 'a-long-enough-token';
  for (const pod of ['trunkline-0', 'trunkline-2']) {
    const options = { baseDirectory: '/etc/trunkline', readKeyFile, environment: { POD_NAME: pod } };
    const { node, address } = parseConfiguration(new TextEncoder().encode(file), options).configuration.cluster!;
    assert.deepEqual([node, address], [pod, `tcp://${pod}.trunkline-nodes:7400`]);
  }
});

test('each node of the Compose cluster is listed as a home and reaches the NATS servers of the same file', () => {
  const compose = read('deploy/cluster/compose.yaml');
  const valuesOf = (name: string) =>
    [...compose.matchAll(new RegExp(`${name}: (\\w+)`, 'g'))].map(([, value]) => value!);
  const [nodes, servers] = [valuesOf('TRUNKLINE_NODE'), valuesOf('NATS_NAME')];
  assert.equal(nodes.length, 3);
  for (const name of nodes) {
    const options = {
      baseDirectory: '/',
      readKeyFile: () => 'a-long-enough-token',
      environment: { TRUNKLINE_NODE: name, NATS_PASSWORD: 'secret' },
    };
    const { cluster } = parseConfiguration(
      new TextEncoder().encode(read('deploy/cluster/trunkline.json')),
      options,
    ).configuration;
    assert.deepEqual([cluster!.node, cluster!.homes, cluster!.replicas], [name, nodes, 3]);
    assert.deepEqual(
      cluster!.servers,
      servers.map((server) => `nats://trunkline:secret@${server}:4222`),
    );
  }
});

test('the shipped configurations accept the host names that their clients use', () => {
  const [, manifest] = /trunkline\.json: \|\n(.*?)\n---/s.exec(read('deploy/kubernetes.yaml'))!;
  const environment = {
    POD_NAME: 'trunkline-1',
    POD_NAMESPACE: 'shop',
    TRUNKLINE_NODE: 'node2',
    NATS_PASSWORD: 'secret',
  };
  const readKeyFile = (path: string) =>
    path.endsWith('/nats-url') ? 'nats://trunkline:secret@nats:4222' : 'a-long-enough-token';
  for (const [file, names] of [
    [manifest!, ['trunkline', 'trunkline.shop.svc.cluster.local', 'trunkline-1.trunkline-nodes']],
    [read('deploy/trunkline.json'), ['trunkline']],
    [read('deploy/cluster/trunkline.json'), ['node2']],
  ] as const) {
    const options = { baseDirectory: '/', readKeyFile, environment };
    const { hosts } = parseConfiguration(new TextEncoder().encode(file), options).configuration.http!;
    for (const name of names) assert.ok(hosts.includes(name), name);
  }
});

test("the image's health check works with TLS", async (context) => {
  const tls = {
    certificateFile: join(root, 'test/fixtures/tls/one.pem'),
    keyFile: join(root, 'test/fixtures/tls/one.key'),
  };
  const { daemon } = await InProcessDaemon.start(context, [], { http: { address: '127.0.0.1:0', tls } });
  const env = { TRUNKLINE_HTTP_SCHEME: 'https', TRUNKLINE_HTTP_PORT: new URL(daemon.httpAddress!).port };
  const check = new RunningCommand(spawn(process.execPath, argumentsOf('HEALTHCHECK').slice(1), { env }));
  assert.equal(await check.exited, 0, check.err);
});

test("check and restore work in a shell without the service's secrets", async (context) => {
  const folder = temporaryFolder(context);
  const [file, backup] = [join(folder, 'trunkline.json'), join(folder, 'queues.backup')];
  const shipped = readFileSync(join(root, 'deploy/trunkline.json'), 'utf8')
    .replace('/var/lib/trunkline', 'restored')
    .replace('/run/secrets', 'absent');
  const run = async (...words: string[]) => {
    const command = trunkline(context, words);
    return [await command.exited, command.out + command.err] as const;
  };
  writeFileSync(file, shipped.replace('"services"', '"drain": "soon", "services"'));
  const [invalid, report] = await run('check', '--without-secrets', file);
  assert.equal(invalid, 2);
  assert.match(report, /\$\.drain: .*\$\.tokens\[0\]: warning: not checked: /s);
  writeFileSync(file, shipped);
  assert.equal((await run('check', '--without-secrets', file))[0], 0);
  const { address } = await InProcessDaemon.start(context, [{ code: 4001, kind: 'queue' }], { dataDirectory: 'data' });
  assert.equal((await run('backup', backup, '--dispatcher', address))[0], 0);
  const [restored, output] = await run('restore', backup, '--config', file);
  assert.equal(restored, 0, output);
  assert.ok(existsSync(join(folder, 'restored/queues.db')));
});
