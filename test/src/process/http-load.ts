import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { logOf, temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, repository } from '../support/command.js';
import { quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

/** Starts a dispatcher process with an HTTP port and the given limit of open files. */
export async function startWithFileLimit(t: TestContext, openFiles: number, more: object = {}) {
  const file = join(temporaryFolder(t), 'trunkline.json');
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', services: [], ...more }));
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const command = [process.execPath, join(repository, 'cli/bin/trunkline.js'), 'dispatcher', '--config', file];
  const args = ['-c', `ulimit -n ${openFiles} && exec "$0" "$@"`, ...command];
  const daemon = new RunningCommand(spawn('sh', args, { env, stdio: ['ignore', 'pipe', 'pipe'] }));
  t.after(() => (daemon.ended === undefined ? daemon.kill('SIGKILL') : undefined));
  await daemon.until(() => logOf(daemon).some(({ msg }) => msg === 'dispatcher started'), 'the dispatcher has started');
  const logged = (field: string) => logOf(daemon).find((line) => field in line)![field];
  return { daemon, logged, http: String(logged('http')) };
}

/** Connects SDK clients to the HTTP port, and checks that all receive a broadcast and that monitoring still answers. */
export async function servePages(t: TestContext, count: number): Promise<void> {
  const limits = { sessionsPerSecond: 100_000, requestsPerSecond: 100_000 };
  const session = { maxSessions: count + 1, heartbeat: '30s' };
  const { daemon, http } = await startWithFileLimit(t, count + 200, { services: [{ code: 1 }], limits, session });
  const address = http.replace('http', 'ws');
  const provider = await connectProvider(address, quiet);
  const responders: (() => void)[] = [];
  provider.provide(1, (subscription) => void responders.push(() => subscription.respond('news')));
  const clients: Awaited<ReturnType<typeof connect>>[] = [];
  t.after(() => Promise.all([provider, ...clients].map((client) => client.close())));
  let received = 0;
  const openPage = async () => {
    const client = await connect(address, quiet);
    clients.push(client);
    await client.subscribe(1, {}, () => void received++).accepted();
  };
  while (clients.length < count) {
    await Promise.all(Array.from({ length: Math.min(500, count - clients.length) }, openPage));
    assert.equal((await fetch(`${http}/healthz`)).status, 200);
  }
  await daemon.until(() => responders.length === 1, 'the provider has the shared request');
  responders[0]!();
  await daemon.until(() => received === count, 'every page has received the response');
  const metrics = await (await adminFetch(`${http}/metrics`)).text();
  assert.match(metrics, new RegExp(`^trunkline_subscribers\\{.*\\} ${count}$`, 'm'));
  // On a busy machine, an attempt can time out before it reaches the dispatcher.
  const isRefused = async () => {
    await assert.rejects(connect(address, { ...quiet, timeoutMs: 1000 }));
    return daemon.err.includes(`limit of ${count + 1} sessions`);
  };
  await until(isRefused, 'the session limit is logged', 60_000);
}
