// The command `npm run drill`. See "The drill" in test/README.md.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { repository } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { DEPLOYMENTS, type Deployment } from './deployments.js';
import { Drill } from './drill.js';
import { eventsOf, SDK_UPGRADES, UPGRADE } from './events.js';
import { commandTotals, figures, orderTotals, overloadTotals, teamTotals, verdict } from './report.js';
import { PLATFORM_REQUIREMENTS, REQUIREMENTS, System } from './system.js';

const { values } = parseArgs({
  options: {
    deployment: { type: 'string' },
    event: { type: 'string', default: '' },
    area: { type: 'string' },
    seed: { type: 'string', default: '1' },
    checkout: { type: 'string', default: repository },
    keep: { type: 'boolean', default: false },
  },
});

async function runOne(name: string): Promise<boolean> {
  const whole = DEPLOYMENTS[name];
  if (whole === undefined) throw new Error(`--deployment must be one of ${Object.keys(DEPLOYMENTS).join(', ')}`);
  const only = whole.areas.find((area) => area === values.area);
  if (only === undefined && values.area !== undefined)
    throw new Error(`--area must be one of ${whole.areas.join(', ')}`);
  const deployment = { ...whole, ...(only && { only }) };
  if (!/^\d+$/.test(values.seed)) throw new Error(`--seed must be a whole number, got "${values.seed}"`);
  const { skip } = requires(...REQUIREMENTS, ...(deployment.home ? PLATFORM_REQUIREMENTS : []));
  if (skip) throw new Error(`the drill ${skip}; run "npm test -- --install drill" as root`);
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(2));
  const selected = (event: string) => new RegExp(values.event).test(event);
  // The upgrade starts with the old release, whose SDK its clients keep, so the other events get a system of their own.
  // Only the current release keeps the promises for services that have no option but their kind.
  const released = deployment.areas.filter((area) => !['kinds', 'queues/defaults', 'teams'].includes(area));
  const results = [
    await runEvents(
      name,
      { ...deployment, areas: released },
      (event) => selected(UPGRADE) && [UPGRADE, ...SDK_UPGRADES].includes(event),
    ),
    await runEvents(name, deployment, (event) => event !== UPGRADE && selected(event)),
  ].filter((result) => result !== undefined);
  if (results.length === 0) throw new Error(`no event of the deployment ${name} matches ${values.event}`);
  return results.every(Boolean);
}

/** Returns whether all promises held, or undefined if no event is selected. */
async function runEvents(name: string, deployment: Deployment, selects: (event: string) => boolean) {
  const folder = mkdtempSync(join(tmpdir(), `trunkline-drill-${name}-`));
  const system = new System(deployment, resolve(values.checkout), folder);
  let isKept = true;
  const cleanUp = () => {
    system[Symbol.dispose]();
    if (!isKept) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  };
  process.once('exit', cleanUp);
  using _ = { [Symbol.dispose]: () => process.off('exit', cleanUp) && cleanUp() };
  const drill = new Drill(system, name, Number(values.seed));
  const events = eventsOf(drill)
    .map((event) => event.name)
    .filter(selects);
  isKept = events.length > 0;
  if (events.length === 0) return undefined;
  console.log(`${name}: the logs and the ledger are in ${folder}`);
  const { allowed, broken } = verdict(system.ledger, name, await drill.run(events));
  const result = `${name}, seed ${values.seed}: ${broken.length === 0 ? 'all promises held' : 'FAILED'}`;
  const totals = [commandTotals, orderTotals, teamTotals, overloadTotals].flatMap((lines) => lines(system.ledger));
  console.log(['', figures(system.ledger), ...totals, ...allowed, ...broken, result].join('\n'));
  isKept = values.keep || broken.length > 0;
  return broken.length === 0;
}

/**
 * Gives each deployment two cores, which it needs for the month's traffic, the backlog of a restart and the overload of
 * a thin link. Less would starve the dispatchers and their clients, whose streams then fall behind.
 */
async function runAll(): Promise<boolean> {
  let hasPassed = true;
  const remaining = Object.keys(DEPLOYMENTS).values();
  const runRemaining = async () => {
    for (const name of remaining) {
      const [code] = await once(fork(import.meta.filename, [...process.argv.slice(2), '--deployment', name]), 'exit');
      hasPassed &&= code === 0;
    }
  };
  await Promise.all(Array.from({ length: Math.max(1, Math.floor(availableParallelism() / 2)) }, runRemaining));
  return hasPassed;
}

process.exit((await (values.deployment === undefined ? runAll() : runOne(values.deployment))) ? 0 : 1);
