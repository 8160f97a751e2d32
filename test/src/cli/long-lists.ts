import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { TestContext } from 'node:test';
import { startDaemon } from '../support/cli-daemon.js';
import { binary, RunningCommand, trunkline } from '../support/command.js';

/** Lists more services than a page of the admin API or the buffer of a pipe holds. */
export async function listThroughPipes(context: TestContext, count: number): Promise<void> {
  const services = Array.from({ length: count }, (_, index) => ({ code: index + 1, name: `service ${index + 1}` }));
  const daemon = await startDaemon(context, { services });
  const list = trunkline(context, ['services', '--json', '--timeout', '60s', '--dispatcher', daemon.address]);
  assert.equal(await list.exited, 0, list.err);
  const entries = JSON.parse(list.out) as { from: number; name: string }[];
  assert.equal(entries.length, count);
  assert.equal(entries.at(-1)!.name, `service ${count}`);

  // Use real shell pipelines, with one reader that reads everything and one that exits early.
  const shell = (script: string): RunningCommand => {
    const child = spawn('bash', ['-o', 'pipefail', '-c', script, 'bash', process.execPath, binary, daemon.address]);
    return new RunningCommand(child);
  };
  const whole = shell('"$1" "$2" services --json --timeout 60s --dispatcher "$3" | cat | wc -l');
  const head = shell('"$1" "$2" services --json --timeout 60s --dispatcher "$3" | head -n 1');
  assert.equal(await whole.exited, 0, whole.err);
  assert.equal(whole.out.trim(), String(count));
  assert.equal(await head.exited, 0, head.err);
  assert.equal(head.complaints, '');
}
