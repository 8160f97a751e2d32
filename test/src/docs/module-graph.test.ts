import assert from 'node:assert/strict';
import { posix } from 'node:path';
import { test } from 'node:test';
import { filesUnder, importsOf, read, rows, section, withoutComments } from './repository.js';

/** Top-level files that assemble the modules of a package. Only the module `daemon` may import them. */
const compositionRoots = [
  'index.ts',
  'internal.ts',
  'internal-cli.ts',
  'internal-node.ts',
  'dispatcher.ts',
  'dispatcher-options.ts',
  'modules.ts',
  'message-router.ts',
  'shutdown.ts',
  'join-cluster.ts',
  'reloader.ts',
  'standalone.ts',
  'connect.ts',
  'browser.ts',
  'node.ts',
];

/** Returns the modules of a package from the top layer to the bottom, as docs/internals/architecture.md lists them. */
function layersOf(source: string): string[] {
  const names = rows(section(read('docs/internals/architecture.md'), '## Modules'), /^`/).map(([cell]) => cell!);
  return names
    .map((name) => name.replaceAll('`', ''))
    .filter((name) => name.startsWith(source) && name !== source)
    .map((name) => name.slice(source.length, -1));
}

const moduleOf = (path: string) => path.slice(0, Math.max(0, path.indexOf('/')));

/** Describes the layering violation of one import within a package, if there is one. */
function violation(from: string, to: string, layers: readonly string[]): string | undefined {
  const [module, target] = [from, to].map(moduleOf);
  if (module === target || module === 'daemon' || from === 'index.ts' || from === 'internal.ts') return undefined;
  if (module === '') return target === 'daemon' ? `${from} imports upwards: ${to}` : undefined;
  if (target === '') return compositionRoots.includes(to) ? `${from} imports the composition root ${to}` : undefined;
  return layers.indexOf(module!) < layers.indexOf(target!) ? undefined : `${from} imports upwards: ${to}`;
}

const resolve = (path: string, name: string) => posix.join(posix.dirname(path), name).replace(/\.js$/, '.ts');

function violationsIn(source: string): string[] {
  const layers = layersOf(source);
  return filesUnder(source, '.ts').flatMap((path) =>
    importsOf(path)
      .filter((name) => name.startsWith('.') && !name.includes('/generated/'))
      .flatMap((name) => violation(path.slice(source.length), resolve(path, name).slice(source.length), layers) ?? []),
  );
}

/** Maps each source file to the files that it loads statically. `import { type X }` loads; `import type` does not. */
function runtimeGraph(): Map<string, string[]> {
  const folders = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract', 'cli', 'console'];
  const files = folders.flatMap((folder) => ['.ts', '.tsx'].flatMap((ending) => filesUnder(`${folder}/src`, ending)));
  const statement = /^(?:(?:import|export)(?! type\b)[^;']*? from|import) '(\.[^']+)'/gm;
  return new Map(
    files.map((path) => [
      path.replace(/\.tsx$/, '.ts'),
      [...withoutComments(read(path)).matchAll(statement)].map(([, name]) => resolve(path, name!)),
    ]),
  );
}

function cyclesIn(graph: ReadonlyMap<string, readonly string[]>): string[] {
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    if (path.includes(file)) cycles.push([...path.slice(path.indexOf(file)), file].join(' -> '));
    if (visited.has(file)) return;
    visited.add(file);
    for (const next of graph.get(file) ?? []) visit(next, [...path, file]);
  };
  for (const file of graph.keys()) visit(file, []);
  return cycles;
}

test('a module imports only modules listed below it in docs/internals/architecture.md', () => {
  assert.deepEqual(violationsIn('dispatcher/src/'), []);
  assert.deepEqual(violationsIn('proto/src/'), []);
});

test('the layering check reports upward imports and imports of a composition root', () => {
  const layers = layersOf('dispatcher/src/');
  assert.ok(layers.length >= 12, layers.join(' '));
  assert.equal(violation('streams/stream.ts', 'providers/upstream.ts', layers), undefined);
  assert.equal(
    violation('providers/upstream.ts', 'streams/stream.ts', layers),
    'providers/upstream.ts imports upwards: streams/stream.ts',
  );
  assert.match(violation('admin/views.ts', 'dispatcher.ts', layers)!, /composition root/);
  assert.equal(violation('dispatcher.ts', 'admin/index.ts', layers), undefined);
  assert.match(violation('dispatcher.ts', 'daemon/log.ts', layers)!, /upwards/);
});

test('the source has no run-time import cycles', () => {
  assert.deepEqual(cyclesIn(new Map(Object.entries({ a: ['b'], b: ['c'], c: ['b'] }))), ['b -> c -> b']);
  assert.deepEqual(cyclesIn(runtimeGraph()), []);
});

test('a standalone dispatcher loads no cluster module, even with HTTP and AMQP', () => {
  const graph = runtimeGraph();
  const clusterModules = (...entries: string[]) => {
    const loaded = new Set(entries.map((entry) => `dispatcher/src/${entry}`));
    for (const file of loaded) for (const next of graph.get(file) ?? []) loaded.add(next);
    return [...loaded].filter((file) => file.includes('/cluster/'));
  };
  assert.ok(clusterModules('join-cluster.ts').includes('dispatcher/src/cluster/cluster-node.ts'));
  assert.deepEqual(clusterModules('index.ts', 'http/index.ts', 'amqp/index.ts'), []);
});
