import { spawn } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { link, open, rename } from 'node:fs/promises';
import { dirname } from 'node:path';

/**
 * Runs `work`, and afterwards deletes the temporary file or directory that it created at `path`. A shell that waits for
 * this process to exit deletes the path even after `kill -9`.
 */
export async function withScratchPath<T>(path: string, work: () => Promise<T>): Promise<T> {
  const watchdog = spawn('/bin/sh', ['-c', 'read -r _; command -p rm -rf -- "$0"', path], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  // Ignore a missing shell, which is needed only for the cleanup after `kill -9`.
  watchdog.on('error', () => {});
  try {
    return await work();
  } finally {
    if (existsSync(path)) rmSync(path, { recursive: true, force: true });
    watchdog.kill();
  }
}

/**
 * Gives a finished file its final name, atomically and durably. Returns false if `to` exists and `replace` is false.
 * @throws A file system error.
 */
export async function moveIntoPlace(from: string, to: string, replace = false): Promise<boolean> {
  if (replace) await rename(from, to);
  else {
    try {
      // Unlike `rename`, `link` fails if another process has created the target in the meantime.
      await link(from, to);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST' || existsSync(to)) return false;
      // Some file systems, such as FAT and many network shares, have no hard links.
      await rename(from, to);
    }
  }
  // Some file systems, and Windows, cannot flush a directory.
  const directory = await open(dirname(to), 'r').catch(() => undefined);
  await directory?.sync().catch(() => undefined);
  await directory?.close();
  return true;
}
