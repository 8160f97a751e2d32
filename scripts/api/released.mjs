// Reads and extends api/released.txt. See api/README.md.
import { readFileSync } from 'node:fs';

/** Returns the lines of a report without its comments. */
export const factsOf = (text) => text.split(/\r?\n/).filter((line) => line !== '' && !line.startsWith('#'));

export const RELEASED_FILE = new URL('../../api/released.txt', import.meta.url);

/** Returns the set of facts of each release, oldest first. */
export function readReleases(text = readFileSync(RELEASED_FILE, 'utf8')) {
  const releases = new Map();
  let facts;
  for (const line of factsOf(text)) {
    if (line.startsWith('release ')) {
      facts = new Set(facts);
      releases.set(line.slice('release '.length), facts);
    } else if (line.startsWith('- ')) facts.delete(line.slice('- '.length));
    else facts.add(line);
  }
  return releases;
}

/** Returns the section that records a report as the next release. */
export function nextSection(releases, version, report) {
  if (releases.has(version)) throw new Error(`release ${version} is already recorded`);
  const previous = [...releases.values()].at(-1) ?? new Set();
  const facts = new Set(factsOf(report));
  const removed = [...previous].filter((fact) => !facts.has(fact)).map((fact) => `- ${fact}`);
  return ['', `release ${version}`, ...removed, ...[...facts].filter((fact) => !previous.has(fact)), ''].join('\n');
}
