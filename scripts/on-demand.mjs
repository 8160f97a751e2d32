// Tools of the tests and clients of the bench are half of all packages. They have lock files of their own and are installed when
// they are first needed, so that `npm ci` and an installation from the git address do not wait for them.
import { execSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

/** Installs the packages of a folder, unless those of its lock file are there. @param {URL} folder */
export function installOnDemand(folder) {
  const lock = readFileSync(new URL('package-lock.json', folder), 'utf8');
  const installed = new URL('node_modules/.installed-lock', folder);
  if (existsSync(installed) && readFileSync(installed, 'utf8') === lock) return;
  execSync('npm ci --prefix . --ignore-scripts --no-audit --no-fund', { cwd: folder, stdio: ['ignore', 2, 2] });
  writeFileSync(installed, lock);
}
