#!/usr/bin/env node
import { existsSync } from 'node:fs';

const main = new URL('../dist/main.js', import.meta.url);
if (existsSync(main)) {
  await import(main.href);
} else {
  // With --ignore-scripts, npm silently skips building a package that is installed from a git URL.
  console.error('trunkline: the package is not built; reinstall it without --ignore-scripts, or install its tarball');
  process.exitCode = 1;
}
