// Reduces the compiled workspace packages to what their users need, which makes the tarball a quarter smaller:
//
// - JavaScript files lose their comments and indentation. Editors read doc comments from the declaration files.
// - Declaration files lose private members and the comments of internal declarations.
// - Declaration files that no entry point imports are listed in `dist/.npmignore`. They stay on disk for the tests.
//
// JavaScript code keeps its line, so the line numbers in stack traces and source maps remain valid.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, sep } from 'node:path';
import { parse } from 'acorn';
import { withoutIndentation } from './indentation.mjs';
import { manifestOf, packages, rewriteFile } from './workspaces.mjs';

const blank = (text) => text.replaceAll(/[^\n]/g, '');
/** Comments that are instructions for tools, such as source map links and bundler annotations. */
const directive = /^\s*(?:[#!]|@__|@vite-|webpack)/;

/** Removes the comments that have lines of their own. The parser tells them from similar text in template strings. */
function withoutComments(source) {
  if (!/^ *\/(?:\*|\/[^#])/m.test(source)) return source;
  const comments = [];
  parse(source, { ecmaVersion: 'latest', sourceType: 'module', onComment: comments });
  let result = '';
  let position = 0;
  for (const { start, end, value } of comments) {
    const lineStart = source.lastIndexOf('\n', start) + 1;
    if (directive.test(value) || source.slice(lineStart, start).trim() !== '' || source[end] !== '\n') continue;
    result += source.slice(position, lineStart) + blank(source.slice(start, end));
    position = end;
  }
  return result + source.slice(position);
}

const PRIVATE = /^(?: +\/\*\*(?:[^*]|\*(?!\/))*\*\/\n)? +private (?!constructor).*;\n/gm;
/** Keeps only the first private member of each class, which is enough to make the class a nominal type. */
const withoutPrivateMembers = (source) =>
  source.replaceAll(/^\S.*\bclass .*\{\n(?: .*\n|\n)*?\}/gm, (declaration) => {
    let count = 0;
    return declaration.replaceAll(PRIVATE, (member) => (count++ === 0 ? withoutDocComments(member) : ''));
  });

/** Removes doc comments, except those with a tag such as `@deprecated`, which tools read. */
const withoutDocComments = (source) => source.replaceAll(/^ *\/\*\*(?:[^*@]|\*(?!\/))*\*\/$/gm, blank);

const INTERNAL = /^\/\*\*(?:[^*]|\*(?!\/))*?@internal(?:[^*]|\*(?!\/))*\*\/\n.*(?:\{\n(?: .*\n|\n)*?\})?/gm;

/** Reduces the comments of a declaration that is marked as internal to their tags. */
const withoutInternalComments = (source) =>
  source.replaceAll(INTERNAL, (declaration) => withoutDocComments(declaration).replaceAll(/^ \* [^@].*$/gm, ' *'));

const IMPORT = /\b(?:from |import |import\()['"](\.[^'"\n]+)['"]/g;
const REEXPORT = /^export [^;]*? from ['"](\.[^'"\n]+)['"]/gm;

/** The declaration files that the entry points of all packages reach through a kind of statement, even indirectly. */
function declarationsReachedBy(statement) {
  const declarationOf = (file) => file.replace(/\.js$/, '.d.ts');
  const found = new Set();
  for (const folder of packages) {
    for (const targets of Object.values(manifestOf(folder).exports ?? {})) {
      for (const target of Object.values(targets)) found.add(declarationOf(join(folder, target)));
    }
  }
  // A Set's iterator also visits the entries that the loop adds.
  for (const file of found) {
    if (!existsSync(file)) continue;
    for (const [, path] of readFileSync(file, 'utf8').matchAll(statement)) {
      found.add(declarationOf(join(dirname(file), path)));
    }
  }
  return found;
}

const published = declarationsReachedBy(IMPORT);
const exported = declarationsReachedBy(REEXPORT);
for (const folder of packages) {
  const dist = join(folder, 'dist');
  const ignored = [];
  for (const entry of readdirSync(dist, { recursive: true })) {
    // `web` holds bundles, which other scripts build.
    if (entry.startsWith(`web${sep}`)) continue;
    const file = join(dist, entry);
    if (entry.endsWith('.js')) rewriteFile(file, (source) => withoutIndentation(withoutComments(source)));
    else if (published.has(file)) {
      const isInternal = basename(folder) === 'dispatcher' && !exported.has(file);
      rewriteFile(file, (source) =>
        withoutInternalComments(withoutPrivateMembers(isInternal ? withoutDocComments(source) : source)),
      );
    } else if (entry.endsWith('.d.ts')) ignored.push(`/${entry.replaceAll(sep, '/')}\n`);
  }
  writeFileSync(join(dist, '.npmignore'), ignored.join(''));
}
