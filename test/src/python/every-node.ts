import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { freePort } from '../support/process-system.js';
import { CLEAN, start, succeed } from './programs.js';

const ORDERS = { code: 1130, serves: 'commands', deadline: '1m', maxWait: '30s' };

/** Runs the guide's provider and caller of commands in a cluster of which one node starts late and one never. */
export async function serveEveryNode(t: TestContext, folder: string, provide: string[], call: string[]): Promise<void> {
  await using nats = await NatsServer.start();
  const options = { cwd: folder, env: CLEAN };
  const addresses = await Promise.all([0, 1, 2].map(async () => `tcp://127.0.0.1:${await freePort()}`));
  const provider = start(t, [...provide, ...addresses], options);
  const source = readFileSync(join(folder, call[1]!), 'utf8');
  const nodes: InProcessDaemon[] = [];
  for (const address of addresses.slice(1).reverse()) {
    const cluster = { name: 'shop', node: `n${nodes.length}`, nats: [nats.url], address };
    nodes.push(await InProcessDaemon.start(t, [ORDERS], { listen: [address], cluster }));
    const caller = [call[0]!, '-c', source.replace(/tcp:[^"]+/, address)];
    assert.equal(await succeed(t, caller, options), "{'ordered': 'boots'}\n");
  }
  assert.equal(await provider.kill('SIGTERM'), 0);
  assert.match(provider.out, /^(placing boots with the key [\da-f-]{36}\n){2}$/);
  assert.doesNotMatch(provider.err, /Traceback|cut off/);
  for (const { daemon } of nodes) await daemon.stop();
}
