import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { closeSync, openSync, writeSync } from 'node:fs';
import { MOUNT_NAMESPACE } from '../../support/requirements.js';

export function run(command: string, args: string[]): { status: number | null; stdout: string; stderr: string } {
  const env = { ...process.env };
  delete env.NODE_TEST_CONTEXT;
  delete env.NODE_V8_COVERAGE;
  return spawnSync(command, args, { encoding: 'utf8', env, timeout: 60_000 });
}

/**
 * Runs a shell command in a private mount namespace in which the directory is a 32 MiB tmpfs. The test must require
 * `mount-namespaces`. The command gets Node.js as $0, the script as $1 and the directory as $2.
 */
export function onSmallDisk(directory: string, script: string, command: string): ReturnType<typeof run> {
  const shell = `mount -t tmpfs -o size=32m none "$2" && ${command}`;
  return run('unshare', [...MOUNT_NAMESPACE, 'sh', '-c', shell, process.execPath, script, directory]);
}

/** Fills all remaining disk space. */
export function fill(file: string): void {
  const open = openSync(file, 'a');
  for (const size of [65536, 4096, 1]) {
    try {
      for (;;) writeSync(open, Buffer.alloc(size));
    } catch (error) {
      assert.equal((error as NodeJS.ErrnoException).code, 'ENOSPC');
    }
  }
  closeSync(open);
}
