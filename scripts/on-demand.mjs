// Test tools and benchmark clients make up half of all dependencies. They have separate lock files and are installed on
// first use, which keeps `npm ci` and installation from a git URL fast.
import { execSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

/**
 * Installs the packages of a directory, unless its current lock file is already installed.
 * @param {URL} folder
 */
export function installOnDemand(folder) {
  const lock = readFileSync(new URL('package-lock.json', folder), 'utf8');
  const installed = new URL('node_modules/.installed-lock', folder);
  if (existsSync(installed) && readFileSync(installed, 'utf8') === lock) return;
  execSync('npm ci --prefix . --ignore-scripts --no-audit --no-fund', { cwd: folder, stdio: ['ignore', 2, 2] });
  writeFileSync(installed, lock);
}
