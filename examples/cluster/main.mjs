// Runs the walkthrough of docs/cluster.md: `node examples/cluster/main.mjs`. Starts a NATS server, three dispatchers, a
// provider and subscribers on free ports, then kills one dispatcher. Exits with 1 if the provider ever had two
// subscriptions for the same symbol.
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect } from '@trunkline/subscriber';

const SYMBOLS = 30;
const here = fileURLToPath(new URL('.', import.meta.url));
const cli = fileURLToPath(new URL('../../cli/bin/trunkline.js', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'trunkline-cluster-'));
const children = new Set();
const startedAt = performance.now();

process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

function log(text) {
  console.log(`${((performance.now() - startedAt) / 1000).toFixed(1).padStart(5)} s  ${text}`);
}

async function until(condition, what) {
  for (const deadline = performance.now() + 60_000; !(await condition()); await pause(20)) {
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}`);
  }
}

/** Starts a program and captures its output. */
function start(program, args) {
  // Debian installs nats-server in /usr/sbin, which is not in a normal user's PATH.
  const env = { ...process.env, PATH: `${process.env.PATH}${delimiter}/usr/sbin` };
  const child = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
  child.on('error', ({ message }) => {
    console.error(`${program}: ${message}`);
    process.exit(1);
  });
  child.text = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text) => {
      child.text += text;
    });
  }
  children.add(child);
  child.once('close', () => children.delete(child));
  return child;
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  const { port } = server.address();
  await new Promise((resolve) => server.close(resolve));
  return port;
}

// Use the configuration files of docs/cluster.md, with their ports replaced by free ones.
const ports = new Map();
for (const port of ['4223', '7501', '7411', '7412', '7413']) ports.set(port, await freePort());
const withFreePorts = (text) => text.replaceAll(/127\.0\.0\.1:(\d+)/g, (_, port) => `127.0.0.1:${ports.get(port)}`);

const store = ['--jetstream', '--store_dir', join(folder, 'nats')];
start('nats-server', [...store, '--addr', '127.0.0.1', '--port', String(ports.get('4223'))]);
const provider = start(process.execPath, [join(here, 'provider.mjs'), withFreePorts('tcp://127.0.0.1:7501')]);
const nodes = ['a', 'b', 'c'].map((name, index) => {
  const file = join(folder, `${name}.json`);
  writeFileSync(file, withFreePorts(readFileSync(join(here, `${name}.json`), 'utf8')));
  const address = withFreePorts(`tcp://127.0.0.1:${7411 + index}`);
  return { name, address, child: start(process.execPath, [cli, 'dispatcher', '--config', file]) };
});

const clients = await Promise.all(nodes.map(({ address }) => connect(address)));
const rowsOf = async (client) => (await client.request(0, { params: { show: 'nodes' } })).json().items;
const seeEachOther = async (client, count) => {
  const rows = (await rowsOf(client)).filter(({ state }) => state !== 'lost');
  return rows.length === count && rows.every(({ state, share, behind }) => state === 'up' && share === 100 && !behind);
};
await until(
  async () => (await Promise.all(clients.map((client) => seeEachOther(client, 3)))).every(Boolean),
  'all nodes see each other',
);
log('three dispatchers have formed a cluster');

/** Message count of each subscriber, grouped by node. */
const counts = clients.map((client) =>
  Array.from({ length: SYMBOLS }, (_, index) => {
    const seen = { count: 0 };
    client.subscribe(1001, { params: { symbol: `S${index}` } }).on('message', () => void seen.count++);
    return seen;
  }),
);
const waitForMessages = async (seen) => {
  const before = seen.map(({ count }) => count);
  await until(() => seen.every(({ count }, index) => count > before[index]), 'all subscribers receive messages');
};
await waitForMessages(counts.flat());

/** Returns the statistics in the provider's latest log line. */
const report = () => provider.text.trimEnd().split('\n').at(-1).replace(/^.*: /, '');
log(`${SYMBOLS} subscribers on each node; provider: ${report()}`);

const owned = (await rowsOf(clients[1])).find(({ self }) => self).upstreams;
nodes[1].child.kill('SIGKILL');
const killed = performance.now();
log(`killed dispatcher b, which owned ${owned} of the streams`);
await until(() => seeEachOther(clients[0], 2), 'the other nodes detect the failure');
await until(() => report().startsWith(`${SYMBOLS} active`), 'the other nodes have taken over all streams');
await waitForMessages([...counts[0], ...counts[2]]);
log(
  `all remaining subscribers receive messages again after ${((performance.now() - killed) / 1000).toFixed(1)} s; provider: ${report()}`,
);

const shown = start(process.execPath, [cli, 'nodes', '--dispatcher', nodes[0].address]);
await new Promise((resolve) => shown.once('close', resolve));
console.log(`\n$ trunkline nodes\n${shown.text}`);
await Promise.all(clients.map((client) => client.close()));
process.exit(/at most [2-9]/.test(provider.text) ? 1 : 0);
