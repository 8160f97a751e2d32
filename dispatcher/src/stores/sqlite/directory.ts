import { closeSync, existsSync, fsyncSync, mkdirSync, openSync } from 'node:fs';
import { dirname, resolve } from 'node:path';

/**
 * Creates a directory and its missing parents, and flushes each new directory entry to disk so that a power failure
 * cannot remove the store. Avoids the `recursive` option, which loops forever under paths such as /proc.
 * @throws A file system error.
 */
export function makeDirectory(path: string): void {
  const missing: string[] = [];
  for (let next = resolve(path); !existsSync(next); next = dirname(next)) missing.push(next);
  for (const directory of missing.reverse()) {
    try {
      mkdirSync(directory);
    } catch (error) {
      // Another process may have created the directory in the meantime.
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    }
    flushDirectory(dirname(directory));
  }
}

/** Flushes a directory to disk, which makes the names of newly created files durable. */
export function flushDirectory(directory: string): void {
  // Windows cannot open a directory as a file, and persists directory entries without an explicit flush.
  if (process.platform === 'win32') return;
  const descriptor = openSync(directory, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
