import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { cases } from './cases/index.js';

const runner = fileURLToPath(new URL('../../conformance.mjs', import.meta.url));

/** Runs `test/conformance.mjs`, and returns its exit status and everything that it printed. */
export function conformance(args: readonly string[], env = process.env): Promise<{ exit: unknown; output: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [runner, ...args], { env }, (error, stdout, stderr) => {
      resolve({ exit: error === null ? 0 : (error.code ?? error.signal), output: stdout + stderr });
    });
  });
}

/** Asserts that the SDK behind a driver passes every case, and skips none. */
export async function assertConforms(command: readonly string[], env = process.env): Promise<void> {
  const { exit, output } = await conformance(['--', ...command], env);
  const report = output.replace(/^ok .*\n/gm, '');
  assert.equal(report, `${cases.length} passed, 0 failed\n`, report);
  assert.equal(exit, 0);
}
