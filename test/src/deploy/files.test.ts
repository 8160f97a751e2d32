import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher';
import { read, root } from '../docs/repository.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { requires } from '../support/requirements.js';
import { composeFile } from './compose.js';
import { argumentsOf, checkEntryPoint } from './dockerfile.js';

test('systemd accepts the unit without warnings', requires('systemd'), () => {
  const unit = join(root, 'deploy/trunkline.service');
  const { status, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', unit], { encoding: 'utf8' });
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stderr, /trunkline\.service/);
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
  assert.match(stdout, /TimeoutStopSec: 1min\n/);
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
  const command = [...argumentsOf('ENTRYPOINT'), ...argumentsOf('CMD')].join(' ');
  assert.ok(read('deploy/trunkline.service').includes(`\nExecStart=/usr/bin/env ${command}\n`));
});

test("the image's entry point runs the shipped configuration and receives signals", requires('linux'), (context) =>
  checkEntryPoint(context, temporaryFolder(context), (text) =>
    text.replace('/opt/trunkline/node_modules/trunkline', root).replace('/etc/trunkline', join(root, 'deploy')),
  ),
);

test('each pod of the StatefulSet gets its own node name and address from one file', () => {
  const [, file] = /trunkline\.json: \|\n(.*?)\n---/s.exec(read('deploy/kubernetes.yaml'))!;
  const readKeyFile = (path: string) => (path.endsWith('/nats-url') ? 'nats://nats:4222' : 'a-long-enough-token');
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
      environment: { TRUNKLINE_NODE: name },
    };
    const { cluster } = parseConfiguration(
      new TextEncoder().encode(read('deploy/cluster/trunkline.json')),
      options,
    ).configuration;
    assert.deepEqual([cluster!.node, cluster!.homes, cluster!.replicas], [name, nodes, 3]);
    assert.deepEqual(
      cluster!.servers,
      servers.map((server) => `nats://${server}:4222`),
    );
  }
});
