// Writes the JSON Schema and the manual's tables of options and limits from their declarations: `npm run generate`.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { configurationSchema } from '../../dispatcher/dist/config/schema.js';
import { withLimits } from '../reference/limits.mjs';
import { root } from '../workspaces.mjs';
import { withTables } from './reference.mjs';

writeFileSync(join(root, 'config/schema/trunkline.schema.json'), `${JSON.stringify(configurationSchema, null, 2)}\n`);
for (const page of readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'))) {
  const file = join(root, 'docs', page);
  writeFileSync(file, withLimits(withTables(page, readFileSync(file, 'utf8'))));
}
