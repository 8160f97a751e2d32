// Starts Python programs for the tests of the Python SDK.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, repository } from '../support/command.js';

export const SDK = join(repository, 'python-sdk');

/** Environment in which Python writes nothing into the repository, and does not find the SDK's source. */
export const CLEAN = { ...process.env, PYTHONDONTWRITEBYTECODE: '1', PYTHONUNBUFFERED: '1', PYTHONPATH: '' };
export const FROM_SOURCE = { ...CLEAN, PYTHONPATH: join(SDK, 'src') };

interface ProgramOptions {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
}

/** Starts a program in its own process group, which is killed when the test ends. */
export function start(t: TestContext, command: readonly string[], options: ProgramOptions = {}): RunningCommand {
  const { cwd = SDK, env = CLEAN } = options;
  const child = spawn(command[0]!, command.slice(1), { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
  const running = new RunningCommand(child);
  t.after(async () => {
    if (running.ended === undefined) process.kill(-running.pid, 'SIGKILL');
    await running.exited;
  });
  return running;
}

/** Runs a program, asserts that it succeeds, and returns its standard output. */
export async function succeed(t: TestContext, command: readonly string[], options?: ProgramOptions): Promise<string> {
  const running = start(t, command, options);
  assert.equal(await running.exited, 0, `${command.join(' ')}\n${running.out}${running.err}`);
  return running.out;
}

/** Runs the pytest suite of the SDK, and asserts that no test fails or is skipped. */
export async function pytest(t: TestContext, program: string, ...selection: string[]): Promise<void> {
  const options = ['-q', '-p', 'no:cacheprovider', '--basetemp', temporaryFolder(t), ...selection];
  const output = await succeed(t, [program, ...options], { env: { ...CLEAN, NODE: process.execPath } });
  assert.match(output, /^\d+ passed in /m);
  t.diagnostic(`pytest: ${output.trim().split('\n').at(-1)}`);
}
