import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';

export const main = fileURLToPath(new URL('../../../bench/main.mjs', import.meta.url));

export interface Result {
  machine: { node: string; cores: number };
  versions: Record<string, { server: string }>;
  failures: string[];
  rows: {
    name: string;
    medians: Record<string, number>;
    cpuUs: Record<string, number>;
    results: Record<string, object[]>;
  }[];
}

/** Starts the benchmark with its temporary files in a folder that belongs to the test. */
export function start(t: TestContext, args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'trunkline-test-'));
  const temporary = join(folder, 'tmp');
  mkdirSync(temporary);
  const env = { ...process.env, ...variables, TMPDIR: temporary };
  const child = spawn(process.execPath, [main, ...args], { env, cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  child.stdout.on('data', (data) => {
    output += data;
  });
  child.stderr.on('data', (data) => {
    output += data;
  });
  const exited = new Promise<number | null>((resolve) => child.once('close', resolve));
  t.after(async () => {
    child.kill('SIGINT');
    await exited;
    rmSync(folder, { recursive: true, force: true });
  });
  return { child, folder, temporary, exited, output: () => output };
}

/** Compares scenarios between two checkouts. Returns the name of each row with the builds that have a result. */
export async function compareWithItself(t: TestContext, only: string): Promise<string[]> {
  // The same checkout under another path, which is enough to load the SDKs through the module hooks.
  const other = join(temporaryFolder(t), 'other');
  symlinkSync(join(main, '../..'), other);
  const run = start(t, ['--only', only, '--against', other, '--rounds', '1', '--json', 'result.json']);
  assert.equal(await run.exited, 0, run.output());
  const { rows } = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  return rows.map(({ name, medians }) => `${name} ${Object.keys(medians).filter((key) => medians[key]! > 0)}`);
}
