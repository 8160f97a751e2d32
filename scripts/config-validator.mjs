// Compiles the configuration schema to JavaScript, so that a starting dispatcher need not load Ajv's compiler.
import { writeFileSync } from 'node:fs';
import { Ajv } from 'ajv';
import standalone from 'ajv/dist/standalone/index.js';
import { transformSync } from 'esbuild';
import { configurationSchema, editorKeywords } from '../dispatcher/dist/config/schema.js';

// The output embeds the schema, of which error messages need only the titles.
const withoutDescriptions = JSON.parse(JSON.stringify(configurationSchema), (key, value) =>
  key === 'description' && typeof value === 'string' ? undefined : value,
);
const ajv = new Ajv({
  strict: true,
  keywords: [...editorKeywords],
  allErrors: true,
  verbose: true,
  // The dispatcher writes its own error messages.
  messages: false,
  code: { source: true, esm: true },
});
const compiled = standalone(ajv, ajv.compile(withoutDescriptions));

// Ajv's output calls `require` for its small runtime helpers, even in an ES module.
const helpers = new Set();
const code = compiled.replace(/require\("ajv\/dist\/runtime\/(\w+)"\)/g, (_call, name) => {
  helpers.add(name);
  return `${name}Module`;
});
const imports = [...helpers].map((name) => `import ${name}Module from 'ajv/dist/runtime/${name}.js';\n`);
writeFileSync(
  new URL('../dispatcher/dist/config/validator.js', import.meta.url),
  transformSync(imports.join('') + code, { minify: true }).code,
);
