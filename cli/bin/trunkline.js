#!/usr/bin/env node
import { existsSync } from 'node:fs';

if (Number.parseInt(process.versions.node, 10) < 26) {
  console.error(`trunkline: Node.js ${process.versions.node} is not supported; install Node.js 26 or later`);
  process.exit(1);
}

// The combined package has a bundle, which starts faster. `@trunkline/cli` alone has only the separate modules.
const main = ['../../lib/cli.js', '../dist/main.js'].map((path) => new URL(path, import.meta.url)).find(existsSync);
if (main !== undefined) {
  await import(main.href);
} else {
  // With --ignore-scripts, npm silently skips building a package that is installed from a git URL.
  console.error('trunkline: the package is not built; reinstall it without --ignore-scripts, or install its tarball');
  process.exitCode = 1;
}
