import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { build, serve } from '@rspress/core';
import { writeApiReference } from './api.js';
import { configure, MERMAID_FILE } from './config.js';
import { readManifest } from './manifest.js';
import { llmsText, outlineOf } from './outline.js';
import { collectPages } from './pages.js';
import { writeReference } from './reference.js';
import { writeSearchIndex } from './search.js';

const usage = `Usage: npm run docs -- [options]

Builds the manual's site in site/out.

  --serve        Serve the site on the loopback interface afterwards
  --root FOLDER  Build the manual of another built checkout, in its site/out`;

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: { serve: { type: 'boolean' }, root: { type: 'string' }, help: { type: 'boolean' } },
  });
  if (values.help) return console.log(usage);
  const root = resolve(values.root ?? fileURLToPath(new URL('../..', import.meta.url)));
  const [staging, output] = [join(root, 'site/pages'), join(root, 'site/out')];
  for (const folder of [staging, output]) rmSync(folder, { recursive: true, force: true });

  const manifest = readManifest(root);
  const manual = collectPages(root);
  for (const [path, content] of manual.files) {
    mkdirSync(dirname(join(staging, path)), { recursive: true });
    writeFileSync(join(staging, path), content);
  }
  const outline = [
    ...outlineOf(manual),
    await writeReference(root, staging),
    await writeApiReference(root, manifest, staging),
  ];
  const config = configure({ root, staging, output, manifest, outline });
  await build({ docDirectory: staging, config });

  const pages = readdirSync(staging, { recursive: true, encoding: 'utf8' }).map((path) => path.replaceAll(sep, '/'));
  const searched = pages.filter((page) => page.endsWith('.md') && !manual.listings.has(page));
  await writeSearchIndex(output, searched);
  // llms.txt links to the Markdown of each page, which lies beside its HTML.
  cpSync(staging, output, { recursive: true });
  writeFileSync(join(output, 'llms.txt'), llmsText(manifest, outline));
  cpSync(fileURLToPath(import.meta.resolve('@mermaid-js/tiny/dist/mermaid.tiny.js')), join(output, MERMAID_FILE));
  console.log(`The site is in ${relative(process.cwd(), output)}.`);
  if (!values.serve) return console.log('To read it, run: npm run docs -- --serve');
  // Rspress prefers this variable to its option, and some shells set it to the name of the machine.
  process.env.HOST = '127.0.0.1';
  await serve({ config });
}

try {
  await main();
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
