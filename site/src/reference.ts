// Writes the pages that the checkout generates from its declarations of commands, metrics and limits.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Section } from './outline.js';

const FOLDER = 'reference';

interface Generator {
  referencePages(): Promise<Record<string, string>>;
}

export async function writeReference(root: string, staging: string): Promise<Section> {
  const generator: Generator = await import(pathToFileURL(join(root, 'scripts/reference/pages.mjs')).href);
  mkdirSync(join(staging, FOLDER), { recursive: true });
  const entries = Object.entries(await generator.referencePages()).map(([name, markdown]) => {
    writeFileSync(join(staging, FOLDER, name), markdown);
    return { title: /^# (.+)/.exec(markdown)![1]!, page: `${FOLDER}/${name}`, description: '' };
  });
  return { title: 'Generated reference', entries, sections: [] };
}
