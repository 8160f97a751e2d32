import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { repository } from '../support/command.js';

// Vite warns about any other map when an application links to a clone.
test("the browser bundles' source maps name only files that exist", () => {
  const folder = join(repository, 'lib/browser');
  const maps = globSync('*.map', { cwd: folder });
  assert.ok(maps.length > 0);
  for (const map of maps) {
    const { sources } = JSON.parse(readFileSync(join(folder, map), 'utf8')) as { sources: string[] };
    for (const source of sources) assert.ok(existsSync(join(folder, source)), `${map} names ${source}`);
  }
});
