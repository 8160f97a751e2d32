// Appends api/current.txt to api/released.txt as a release.
import { appendFileSync, readFileSync } from 'node:fs';
import { nextSection, RELEASED_FILE, readReleases } from './released.mjs';

const [version = ''] = process.argv.slice(2);
if (!/^\d+\.\d+\.\d+$/.test(version)) {
  console.error('Usage: node scripts/api/record.mjs VERSION');
  process.exit(2);
}
const report = readFileSync(new URL('current.txt', RELEASED_FILE), 'utf8');
appendFileSync(RELEASED_FILE, nextSection(readReleases(), version, report));
