// Three nodes, NATS and the clients with their HAProxy, each in a network namespace. All timeouts have their defaults.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Hosts } from '../cluster/hosts.js';
import { CERTIFICATE, haproxyArguments } from '../deploy/proxy-process.js';
import { NATS_AUTHORIZATION, NatsServer, withLogin } from '../support/nats-server.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { type CopyRow, queue } from './replicated-cluster.js';

const NODES = ['a', 'b', 'c'];
const TOKEN = 'the-token-of-the-clients';
const LIMIT = 90_000;
const CLIENTS = fileURLToPath(new URL('./cut-off-clients.js', import.meta.url));

async function startNode(hosts: Hosts, node: string, nats: string): Promise<ProcessSystem> {
  const address = `tcp://${hosts.ip(node)}:7400`;
  const configuration = {
    listen: [`ipc://${join(hosts.folder, `${node}.socket`)}`, address],
    session: {},
    cluster: { name: 'test', node, nats: [withLogin(nats)], address, home: NODES, replicas: 1, maxLogBytes: '64MiB' },
    http: { address: `${hosts.ip(node)}:7480`, hosts: ['localhost'], basePath: '/bus' },
    trustedProxies: [hosts.ip('clients')],
    tokens: [TOKEN],
    access: { roles: { viewer: { admin: ['view' as const] } }, anonymous: 'viewer' },
    dataDirectory: 'data',
    services: [41, 42, 43, 44].map((code) => queue(code)),
  };
  const system = await ProcessSystem.start(configuration, { running: false });
  await system.startDispatcher({ execPath: hosts.program(node, process.execPath) });
  return system;
}

for (const role of ['standby', 'home']) {
  test(
    `publishers and workers leave a ${role} that is cut off, directly and behind HAProxy`,
    requires('network-namespaces', 'nats-server', 'haproxy'),
    async (t) => {
      using hosts = new Hosts([...NODES, 'nats', 'clients']);
      await using nats = await NatsServer.start(NATS_AUTHORIZATION, 4222, {
        ip: hosts.ip('nats'),
        program: hosts.program('nats', 'nats-server'),
      });
      await using a = await startNode(hosts, 'a', nats.url);
      await using b = await startNode(hosts, 'b', nats.url);
      await using c = await startNode(hosts, 'c', nats.url);
      const roles = async () =>
        (await a.list<CopyRow>('nodes'))
          .map(({ queues }) => queues)
          .sort()
          .join();
      await until(async () => (await roles()) === 'home,standby,standby', 'the queues are replicated', LIMIT);
      const victim = (await a.list<CopyRow>('nodes')).find(({ queues }) => queues === role)!.node;
      const others = NODES.filter((node) => node !== victim);

      const launcher = hosts.program('clients', 'env');
      const run = (...args: string[]) => {
        const child = spawn(launcher, [`NODE_EXTRA_CA_CERTS=${CERTIFICATE}`, ...args], {
          stdio: ['ignore', 'pipe', 'ignore'],
        });
        t.after(() => child.kill('SIGKILL'));
        const lines: string[] = [];
        createInterface(child.stdout).on('line', (line) => lines.push(line));
        return lines;
      };
      const proxy = run(
        'haproxy',
        ...haproxyArguments(
          hosts.folder,
          8443,
          NODES.map((node) => `${hosts.ip(node)}:7480`),
        ),
      );
      const direct = [victim, ...others].map((node) => `tcp://${hosts.ip(node)}:7400`);
      const pairs = [];
      // HAProxy spreads three pairs over the nodes, so some of their clients are at the one that is cut off.
      for (const code of [41, 42, 43, 44]) {
        const addresses = code === 41 ? direct : ['wss://localhost:8443/bus/trunkline'];
        const lines = run(process.execPath, CLIENTS, TOKEN, String(code), ...addresses);
        await until(() => lines.length > 0, `queue ${code} has jobs`, LIMIT);
        pairs.push({ code, jobs: () => lines.map((line) => JSON.parse(line) as { index: number; at: number }) });
      }
      const stranded = (await a.list<{ node: string; name: string }>('sessions'))
        .filter(({ node, name }) => node === victim && /^(publisher|worker) 4/.test(name))
        .map(({ name }) => name)
        .sort();
      assert.match(stranded.join(), /publisher 41.*worker 41/);
      assert.match(stranded.join(), / 4[234]/);

      hosts.drop([victim], [...others, 'nats']);
      hosts.drop([...others, 'nats'], [victim]);
      const cutAt = Date.now();
      t.diagnostic(`at the ${role}: ${stranded.join(', ')}`);
      const continuing = pairs.map(async ({ code, jobs }) => {
        await until(() => jobs().at(-1)!.at > cutAt, `queue ${code} continues`, LIMIT);
        t.diagnostic(`queue ${code} (${code === 41 ? 'direct' : 'HAProxy'}) continued after ${Date.now() - cutAt} ms`);
        const indexes = () => new Set(jobs().map(({ index }) => index));
        await until(() => indexes().size === Math.max(...indexes()) + 1, `queue ${code} has lost no job`, LIMIT);
      });
      await Promise.all(continuing);

      const ownRows = (await Promise.all([a, b, c].map((node) => node.list<CopyRow>('nodes'))))
        .flat()
        .filter(({ self }) => self);
      const standbys = ownRows.filter(({ queues }) => queues === 'standby');
      assert.equal(standbys.length, role === 'home' ? 1 : 2);

      hosts.drop(['nats'], others);
      await until(() => proxy.some((line) => /in_contact has no server/.test(line)), 'no node has NATS', LIMIT);
      const statusOf = async (url: string) => {
        const lines = run(process.execPath, '--input-type=module', '-e', `console.log((await fetch('${url}')).status)`);
        await until(() => lines.length > 0, `${url} answers`, LIMIT);
        return lines[0];
      };
      // A home without NATS gives up the queues, and fails /readyz for some seconds before HAProxy notices.
      assert.equal(await statusOf('https://localhost:8443/bus/healthz'), '200', 'HAProxy uses the other backend');
      for (const { node } of standbys)
        assert.equal(await statusOf(`http://${hosts.ip(node)}:7480/readyz`), '200', `standby ${node} stays ready`);
    },
  );
}
