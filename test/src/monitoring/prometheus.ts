import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { adminTokenAt } from '../support/admin-token.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, repository } from '../support/command.js';
import { freePort } from '../support/process-system.js';

export const monitoring = join(repository, 'docs', 'monitoring');

/** Runs promtool, asserts that it succeeds and returns its output. */
export function promtool(args: readonly string[], input = ''): string {
  const { status, stdout, stderr } = spawnSync('promtool', args, { input, encoding: 'utf8' });
  assert.equal(status, 0, stdout + stderr);
  return stdout + stderr;
}

/** Starts Prometheus with the shipped configuration, changed to scrape the dispatcher every second. */
export async function startPrometheus(
  context: TestContext,
  http: string,
  adaptRules = (rules: string) => rules,
): Promise<string> {
  const folder = temporaryFolder(context);
  const shipped = readFileSync(join(monitoring, 'prometheus.yml'), 'utf8');
  const changed = shipped.replace('127.0.0.1:7480', new URL(http).host).replaceAll('15s', '1s');
  writeFileSync(join(folder, 'alerts.yml'), adaptRules(readFileSync(join(monitoring, 'alerts.yml'), 'utf8')));
  writeFileSync(join(folder, 'prometheus.yml'), changed);
  writeFileSync(join(folder, 'token'), adminTokenAt(http)!);
  const address = `127.0.0.1:${await freePort()}`;
  const child = spawn('prometheus', [
    `--config.file=${join(folder, 'prometheus.yml')}`,
    `--storage.tsdb.path=${join(folder, 'data')}`,
    `--web.listen-address=${address}`,
  ]);
  const running = new RunningCommand(child);
  context.after(async () => {
    child.kill('SIGKILL');
    await running.exited;
  });
  await running.until(() => running.err.includes('ready to receive web requests'), 'Prometheus listens');
  return `http://${address}`;
}
