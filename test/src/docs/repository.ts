import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';

/** Absolute path of the repository root, independent of the working directory. */
export const root = join(dirname(createRequire(import.meta.url).resolve('@trunkline/proto')), '..', '..');

export const read = (path: string): string => readFileSync(join(root, path), 'utf8');

const skipped = new Set(['node_modules', 'dist', 'generated', 'coverage', '.git']);

/** Lists the files under a folder recursively, as repository-relative paths with forward slashes. */
export function filesUnder(folder: string, ending: string): string[] {
  const found: string[] = [];
  const walk = (path: string) => {
    for (const entry of readdirSync(path, { withFileTypes: true })) {
      const full = join(path, entry.name);
      if (entry.isDirectory()) {
        if (!skipped.has(entry.name)) walk(full);
      } else if (entry.name.endsWith(ending)) {
        found.push(relative(root, full).replaceAll('\\', '/'));
      }
    }
  };
  walk(join(root, folder));
  return found.sort();
}

/** Returns the cells of every Markdown table row whose first cell matches the pattern. */
export function rows(markdown: string, first: RegExp): string[][] {
  return markdown
    .split('\n')
    .filter((line) => line.startsWith('|'))
    .map((line) =>
      line
        .slice(1, line.lastIndexOf('|'))
        .split('|')
        .map((cell) => cell.trim()),
    )
    .filter((cells) => first.test(cells[0]!));
}

/** Returns the text between a Markdown heading and the next heading of the same or a higher level. */
export function section(markdown: string, heading: string): string {
  const level = /^#+/.exec(heading)![0].length;
  const start = markdown.indexOf(`\n${heading}`);
  if (start < 0) throw new Error(`no section "${heading}"`);
  const rest = markdown.slice(start + 1 + heading.length);
  const next = new RegExp(`\\n#{1,${level}} `).exec(rest);
  return next === null ? rest : rest.slice(0, next.index);
}

/** Returns the module specifiers that a file imports, including type-only imports. */
export function importsOf(path: string): string[] {
  const text = withoutComments(read(path));
  const found = text.matchAll(
    /^(?:import|export)\b[^;'"]*?\bfrom\s+['"]([^'"]+)['"]|^import\s+['"]([^'"]+)['"]|\b(?:import|require)\(\s*['"]([^'"]+)['"]/gm,
  );
  return [...found].map(([, first, second, third]) => (first ?? second ?? third)!);
}

export function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '$1');
}

/** Returns a function that finds a page's code block by its language, and by its position among those blocks. */
export function blocksOf(page: string): (language: string, index?: number) => string {
  const blocks = [...read(page).matchAll(/^```(\w+)\n(.*?)^```/gms)];
  return (language, index = 0) => blocks.filter(([, name]) => name === language)[index]![2]!;
}

/** Returns the script of a page with `follow-stream.js` in place of its import. */
export const withFollowStream = (script: string): string =>
  read('examples/web/follow-stream.js').replace(/^export /m, '') + script.replace(/^ *import .*/m, '');

export const scriptOf = (html: string): string => /<script.*>\n([^<]*)<\/script>/.exec(html)![1]!;
