import { mkdtempSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import trunkline from '../systems/trunkline.mjs';
import { checkout } from './builds.mjs';
import { findNats } from './peer-programs.mjs';
import { freePort, scratch, startServer } from './processes.mjs';

const JOIN_MS = 60_000;

/**
 * Starts a cluster of `count` dispatchers and a NATS server. The result has the same shape as a server in `systems/`,
 * and its `url` lists the addresses of all nodes.
 * @param direct Whether the nodes connect to each other over TCP instead of through NATS.
 * @param start Starts one node, given its `port` and its `cluster` section.
 */
export async function startCluster(count, { direct, start = trunkline.start }) {
  const port = await freePort();
  const args = [
    '--jetstream',
    '--store_dir',
    mkdtempSync(join(scratch(), 'nats-')),
    '--addr',
    '127.0.0.1',
    '--port',
    String(port),
  ];
  const nats = await startServer('nats', findNats(), args, { port });
  const nodes = [];
  for (let index = 0; index < count; index++) {
    const own = await freePort();
    const address = direct ? `tcp://127.0.0.1:${own}` : undefined;
    nodes.push(
      await start({
        port: own,
        cluster: { name: 'bench', node: `n${index}`, nats: [`nats://127.0.0.1:${port}`], address },
      }),
    );
  }
  const settled = () => Promise.all(nodes.map(({ url }) => joined(url, count)));
  await settled();
  return {
    nodes,
    settled,
    url: nodes.map(({ url }) => url).join(' '),
    pid: nodes[0].pid,
    pids: [nats, ...nodes].map(({ pid }) => pid),
    stop: () => Promise.all([nats, ...nodes].map((server) => server.stop('SIGKILL'))),
  };
}

async function joined(url, count) {
  // An SDK refuses a dispatcher of an earlier major version.
  const { connect } = createRequire(join(checkout(), 'package.json'))('@trunkline/subscriber');
  const client = await connect(url);
  try {
    for (const limit = Date.now() + JOIN_MS; Date.now() < limit; await pause(100)) {
      const params = { show: 'nodes', where: 'state == "up" && share == 100 && !behind' };
      if ((await client.request(0, { params })).json().total === count) return;
    }
    throw new Error('the nodes did not form a cluster in time');
  } finally {
    await client.close();
  }
}
