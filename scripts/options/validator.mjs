// Compiles the configuration schema to JavaScript, so that a starting dispatcher need not load Ajv's compiler.
import { writeFileSync } from 'node:fs';
import { Ajv } from 'ajv';
import standalone from 'ajv/dist/standalone/index.js';
import { transformSync } from 'esbuild';
import { contractFile } from '../../dispatcher/dist/config/contracts/schema.js';
import { configurationFile, editorKeywords } from '../../dispatcher/dist/config/schema.js';
import { queueSection } from '../../dispatcher/dist/options/tables/queues.js';

// The output embeds the schema, of which error messages need only the titles.
const withoutDescriptions = (schema) =>
  JSON.parse(JSON.stringify(schema), (key, value) =>
    key === 'description' && typeof value === 'string' ? undefined : value,
  );

/**
 * Moves the schema of every property to a definition, which Ajv compiles to a function. Equal schemas share their code,
 * and V8 compiles only the functions of the keys that a configuration uses.
 */
function withDefinitions(schemas) {
  const names = new Map();
  const reference = (property) => {
    const text = JSON.stringify(property);
    if (!names.has(text)) names.set(text, `d${names.size}`);
    return { $ref: `#/definitions/${names.get(text)}` };
  };
  const mapValues = (object, change) => Object.fromEntries(Object.entries(object).map(([k, v]) => [k, change(v)]));
  const roots = JSON.parse(JSON.stringify(schemas), (_key, value) =>
    value?.type === 'object' && value.properties
      ? { ...value, properties: mapValues(value.properties, reference) }
      : value,
  );
  return {
    definitions: { ...roots, ...Object.fromEntries([...names].map(([text, name]) => [name, JSON.parse(text)])) },
  };
}

const ajv = new Ajv({
  strict: true,
  inlineRefs: false,
  keywords: [...editorKeywords],
  allErrors: true,
  verbose: true,
  // The dispatcher writes its own error messages.
  messages: false,
  code: { source: true, esm: true },
});
const roots = { file: configurationFile.schema, contract: contractFile.schema, queue: queueSection.schema };
ajv.addSchema(withDefinitions(withoutDescriptions(roots)), 'all');
const compiled = standalone(ajv, {
  validate: 'all#/definitions/file',
  validateContract: 'all#/definitions/contract',
  validateQueue: 'all#/definitions/queue',
})
  // Ajv copies all earlier errors after each failed reference, which takes quadratic time.
  .replaceAll('vErrors.concat(', 'append(vErrors, ')
  .concat('function append(errors, more) { for (const error of more) errors.push(error); return errors; }');

// Ajv's output calls `require` for its small runtime helpers, even in an ES module.
const helpers = new Set();
const code = compiled.replace(/require\("ajv\/dist\/runtime\/(\w+)"\)/g, (_call, name) => {
  helpers.add(name);
  // Bun unwraps the default export of these CommonJS modules, and Node.js does not.
  return `(${name}Module.default ? ${name}Module : { default: ${name}Module })`;
});
const imports = [...helpers].map((name) => `import ${name}Module from 'ajv/dist/runtime/${name}.js';\n`);
writeFileSync(
  new URL('../../dispatcher/dist/config/validator.js', import.meta.url),
  transformSync(imports.join('') + code, { minify: true }).code,
);
