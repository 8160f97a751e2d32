// Repeats the short tests that run commands in the test process, with a process for each command.
import { readdirSync, readFileSync } from 'node:fs';
import { useProcesses } from '../support/in-process-command.js';

useProcesses();
const sources = new URL('../../src/', import.meta.url);
for (const name of readdirSync(sources, { recursive: true, encoding: 'utf8' })) {
  if (name.endsWith('.test.ts') && readFileSync(new URL(name, sources), 'utf8').includes('trunklineInProcess')) {
    await import(`../${name.replace(/ts$/, 'js')}`);
  }
}
