// Adds the description of each option to the compiled declarations as a doc comment. The input types are mapped from
// the option tables, so an editor shows these comments for the keys of a configuration object.
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Option } from '../../dispatcher/dist/options/option.js';
import { rewriteFile, root } from '../workspaces.mjs';

const dist = join(root, 'dispatcher/dist');

/** Returns the options of a table, or those that an option contains. */
const fieldsOf = (value) => (value instanceof Option ? (value.traits.fields ?? {}) : (value ?? {}));

function commentOf({ description, schema }) {
  const fallback = schema.default === undefined ? '' : ` Default: \`${JSON.stringify(schema.default)}\`.`;
  return `/** ${(description + fallback).replaceAll('*/', '*\\/')} */`;
}

/** Follows the nesting of the declarations by their indentation. A comment shares the line of its property. */
function withComments(declarations, values) {
  const scopes = [];
  return declarations.replaceAll(
    /^(?:(?:export )?declare const | +)(?:\/\*\* .* \*\/ )?([\w$]+)\??:/gm,
    (line, name) => {
      const indent = /^ */.exec(line)[0];
      while (scopes.at(-1)?.depth >= indent.length) scopes.pop();
      const value = indent === '' ? values[name] : fieldsOf(scopes.at(-1)?.value)[name];
      scopes.push({ depth: indent.length, value });
      if (indent === '' || !(value instanceof Option) || line.includes('/**')) return line;
      return `${indent}${commentOf(value)} ${line.trimStart()}`;
    },
  );
}

for (const entry of readdirSync(dist, { recursive: true })) {
  if (!/(^|[/\\])schema\.js$|^(options[/\\]tables|sources[/\\]kinds)[/\\].*\.js$/.test(entry)) continue;
  const declarations = join(dist, entry.replace(/\.js$/, '.d.ts'));
  if (!existsSync(declarations)) continue;
  const values = await import(pathToFileURL(join(dist, entry)).href);
  rewriteFile(declarations, (text) => withComments(text, values));
}
