// Helpers for the build steps that edit the compiled output of the workspace packages.
import { readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = join(dirname(fileURLToPath(import.meta.url)), '..');

export const manifestOf = (folder) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));

/** The absolute paths of the workspace packages. */
export const packages = manifestOf(root).workspaces.map((workspace) => join(root, workspace));

/** Replaces the text of a compiled file with the result of `change`. */
export function rewriteFile(file, change) {
  const before = readFileSync(file, 'utf8');
  const after = change(before);
  if (after === before) return;
  // Preserve the modification time, because the compiler would otherwise rebuild everything that depends on the file.
  const { atime, mtime } = statSync(file);
  writeFileSync(file, after);
  utimesSync(file, atime, mtime);
}
