// The command `npm run drill`. See "The drill" in test/README.md.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { repository } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { DEPLOYMENTS } from './deployments.js';
import { Drill } from './drill.js';
import { figures, verdict } from './report.js';
import { REQUIREMENTS, System } from './system.js';

const { values } = parseArgs({
  options: {
    deployment: { type: 'string' },
    event: { type: 'string', default: '' },
    seed: { type: 'string', default: '1' },
    checkout: { type: 'string', default: repository },
    keep: { type: 'boolean', default: false },
  },
});

async function runOne(name: string): Promise<boolean> {
  const deployment = DEPLOYMENTS[name];
  if (deployment === undefined) throw new Error(`--deployment must be one of ${Object.keys(DEPLOYMENTS).join(', ')}`);
  if (!/^\d+$/.test(values.seed)) throw new Error(`--seed must be a whole number, got "${values.seed}"`);
  const { skip } = requires(...REQUIREMENTS);
  if (skip) throw new Error(`the drill ${skip}; run "npm test -- --install drill" as root`);
  const folder = mkdtempSync(join(tmpdir(), `trunkline-drill-${name}-`));
  console.log(`${name}: the logs and the ledger are in ${folder}`);
  const system = new System(deployment, resolve(values.checkout), folder);
  process.once('exit', (code) => {
    system[Symbol.dispose]();
    if (code === 0 && !values.keep) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(2));
  const drill = new Drill(system, name, Number(values.seed));
  const violations = await drill.run(new RegExp(values.event), () => process.send?.('started'));
  const { allowed, broken } = verdict(system.ledger, name, violations);
  const result = `${name}, seed ${values.seed}: ${broken.length === 0 ? 'all promises held' : 'FAILED'}`;
  console.log(['', figures(system.ledger), ...allowed, ...broken, result].join('\n'));
  return broken.length === 0;
}

/**
 * Most of a run is waiting, so the deployments run side by side. They start in turn, because starting all processes at
 * once starves the dispatchers on two cores. The clusters take longest, so they go first.
 */
async function runAll(): Promise<boolean> {
  const runs: Promise<unknown[]>[] = [];
  for (const name of Object.keys(DEPLOYMENTS).reverse()) {
    const child = fork(import.meta.filename, [...process.argv.slice(2), '--deployment', name]);
    const exit = once(child, 'exit');
    runs.push(exit);
    await Promise.race([once(child, 'message'), exit]);
  }
  return (await Promise.all(runs)).every(([code]) => code === 0);
}

process.exit((await (values.deployment === undefined ? runAll() : runOne(values.deployment))) ? 0 : 1);
