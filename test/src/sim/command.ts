// Runs the `sim` command for its tests.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { simulate } from './simulation.js';

const main = fileURLToPath(new URL('main.js', import.meta.url));

export const run = (...args: string[]) => spawnSync(process.execPath, [main, ...args], { encoding: 'utf8' });

/** Asserts that a seed gives the same result in a new process as after another seed of its kind in this one. */
export async function assertSameAlone(seed: number): Promise<void> {
  const { stdout } = run('--seed', String(seed));
  await simulate(seed - 3);
  const { events, messages, time, fingerprint } = await simulate(seed);
  const line = `seed ${seed}: ${events} events, ${messages} messages, ${time} ms of virtual time, trace ${fingerprint}`;
  assert.equal(stdout.trim(), line);
}
