import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { freePort } from '../support/process-system.js';
import { pushed } from '../support/pushed.js';
import { CERTIFICATE, startProxy } from './proxy-process.js';

const token = 'a-token-0123456789';
const KINDS = {
  pushes: (id: number) => `services/1/publish?params.user=${id % 20}`,
  calls: () => 'services/2/request',
  posts: () => 'queues/3',
};

/** Restarts nodes with replicated queues behind the shipped HAProxy file, under HTTP requests that are never retried. */
export async function rollOut(
  t: TestContext,
  nodes: readonly string[],
  restarts: number,
  { minRequests = 1, isDirect = false } = {},
): Promise<void> {
  await using system = await ReplicatedCluster.create({
    services: [{ code: 1, ...pushed }, { code: 2 }, queue(3)],
    ...{ shutdownDelay: '5s', tokens: [token], trustedProxies: ['127.0.0.1'] },
  });
  const addresses = new Map<string, string>();
  for (const name of nodes) addresses.set(name, `127.0.0.1:${await freePort()}`);
  const start = async (name: string) => {
    const address = addresses.get(name)!;
    const links = isDirect ? { address: (await system.configure(name)).address } : {};
    await (await system.configure(name, links, { http: { address, basePath: '/bus' } })).startDispatcher();
    await system.until(async () => (await fetch(`http://${address}/readyz`)).ok, `${name} is ready`);
  };
  for (const name of nodes) await start(name);
  const first = system.node(nodes[0]!);
  const all = nodes.map((name) => system.node(name).address);
  const provider = await first.publisher({ token, everywhere: true, log: silentLog }, all);
  let runs = 0;
  provider.provideCall(2, () => sleep(++runs % 200, 'done'));

  const { port, output } = await startProxy(t, 'haproxy', ...addresses.values());
  const agent = new Agent({ keepAlive: true, maxSockets: 150, ca: readFileSync(CERTIFICATE), servername: 'localhost' });
  t.after(() => agent.destroy());
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const failures: string[] = [];
  const post = async (path: string, id: number) => {
    const sent = request({ agent, host: '127.0.0.1', port, path: `/bus/${path}`, method: 'POST', headers });
    const [response] = await once(sent.end(JSON.stringify({ id })), 'response');
    const body = await text(response);
    assert.ok(response.statusCode < 300, `${response.statusCode} ${body}`);
  };
  const requests: Promise<unknown>[] = [];
  let count = 0;
  const timer = setInterval(() => {
    count++;
    for (const [kind, pathOf] of Object.entries(KINDS))
      requests.push(post(pathOf(count), count).catch(({ message }) => failures.push(`${kind}: ${message}`)));
  }, 20);
  try {
    for (let restart = 0; restart < restarts || count < minRequests; restart++) {
      const name = nodes[restart % nodes.length]!;
      await system.stop(name);
      await start(name);
    }
  } finally {
    clearInterval(timer);
  }
  await Promise.all(requests);
  t.diagnostic(`${count} pushes, calls and queue posts each: ${failures.length} failed, and ${runs} calls ran`);
  assert.equal(failures.length, 0, `${[...new Set(failures)].join('\n')}\nHAProxy logged:\n${output()}`);
  const [{ messages }] = (await (await first.client({ token })).queues.list()) as unknown as [{ messages: number }];
  assert.equal(messages, count);
}
