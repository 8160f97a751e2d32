import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { rateDefaults, serviceDefaults, sessionDefaults } from '@trunkline/dispatcher/internal';
import { filesUnder, read, root, rows, section } from './repository.js';

const namesIn = (cell: string): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, name]) => name!);
const listed = rows(section(read('docs/internals/architecture.md'), '## Modules'), /^`/).flatMap(([cell]) =>
  namesIn(cell!),
);

test('every folder in the module table exists and is listed once', () => {
  assert.deepEqual(
    listed.filter((path) => !existsSync(join(root, path))),
    [],
  );
  assert.equal(new Set(listed).size, listed.length, 'a folder is listed twice');
});

test('every source module has a row in docs/internals/architecture.md', () => {
  const packages = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract', 'cli'];
  const sources = packages.flatMap((folder) => filesUnder(`${folder}/src`, '.ts'));
  // Only the top-level folders of proto and dispatcher are modules. Other packages have one row each.
  const modules = sources.map((path) => /^(?:proto|dispatcher)\/src\/(?:[^/]+\/)?|^[^/]+\/src\//.exec(path)![0]);
  assert.deepEqual(
    [...new Set(modules)].filter((folder) => !listed.includes(folder)),
    [],
  );
});

test('the paths of a stream and a call name existing files, which declare the named classes', () => {
  const page = read('docs/internals/architecture.md');
  const text = section(page, '## Life of a live stream') + section(page, '## Life of a call');
  const files = namesIn(text).filter((name) => name.endsWith('.ts'));
  assert.deepEqual(
    files.filter((path) => !existsSync(join(root, 'dispatcher/src', path))),
    [],
  );
  const classes = [...text.matchAll(/`([A-Z]\w+)`\s+\(`([^`]+)`\)/g)];
  assert.ok(classes.length >= 10);
  for (const [, name, path] of classes) assert.match(read(`dispatcher/src/${path}`), new RegExp(`class ${name}\\b`));
});

test('the rules table lists every rule and refers only to existing files and tests', () => {
  const sources = filesUnder('dispatcher/src', '.ts').concat(filesUnder('proto/src', '.ts'));
  const tests = filesUnder('test/src', '.test.ts');
  const table = rows(section(read('docs/internals/dispatcher.md'), '## Rules'), /^\d+ /);
  assert.deepEqual(
    table.map(([rule]) => Number.parseInt(rule!, 10)),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14],
  );
  for (const [rule, where, checked] of table) {
    for (const name of namesIn(where!).filter((name) => name.endsWith('.ts'))) {
      const found = name.includes('/')
        ? existsSync(join(root, name))
        : sources.some((path) => path.endsWith(`/${name}`));
      assert.ok(found, `${rule}: ${name}`);
    }
    for (const name of namesIn(checked!)) {
      assert.ok(
        tests.some((path) => path.startsWith(`test/src/${name}`)),
        `${rule}: ${name}`,
      );
    }
  }
});

test('every configuration key in the tables of limits exists', () => {
  const tables = [
    read('docs/limits.md'),
    section(read('docs/cluster-reference.md'), '## Limits'),
    section(read('docs/relay.md'), '## Limits'),
    section(read('docs/internals/dispatcher.md'), '### Tuning constants'),
  ].map((text) => rows(text, /./));
  for (const table of tables) assert.ok(table.length > 2);
  const options = tables.flat().flatMap(([, key]) => namesIn(key ?? ''));
  const session = Object.keys(sessionDefaults).map((name) => `session.${name}`);
  const service = Object.keys(serviceDefaults).map((name) => `services.${name}`);
  const limits = Object.keys(serviceDefaults.limits).map((name) => `services.limits.${name}`);
  const rates = Object.keys(rateDefaults).map((name) => `limits.${name}`);
  const known = new Set([
    ...session,
    ...service,
    ...limits,
    ...rates,
    'drain',
    'cluster.maxLinkDelay',
    'cluster.maxLogBytes',
    'memory.limit',
    'services.deduplication',
  ]);
  assert.ok(options.length >= 10);
  assert.deepEqual(
    options.filter((name) => !known.has(name)),
    [],
  );
});
