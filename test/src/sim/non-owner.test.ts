// Runs the behaviour tests of a single dispatcher again, with the clients at a node that owns no stream and stores no
// queue. `MemoryCluster` replaces `MemoryDispatcher`, and the test files are imported unchanged.
// Needs its own process, because it replaces `test` and the harness.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, relative, sep } from 'node:path';
import type * as NodeTest from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { selectFiles } from '../runner/selection.js';
import { MemoryCluster } from '../support/memory-cluster.js';
import { MemoryDispatcher } from '../support/memory-dispatcher.js';
import { topologies } from '../support/topologies.js';
import { exclusions } from './non-owner-exclusions.js';

const FOLDERS = ['dispatcher/', 'publisher/', 'queues/', 'subscriber/'];
/** The admin views list a row for each node, and `cluster/admin.test.ts` covers them. */
const ADMIN = 'dispatcher/admin/';
const USES_HARNESS = /\b(Memory(System|Dispatcher)|startQueueSystem|gap-helpers|return-helpers)\b/;

type Body = (t: NodeTest.TestContext) => unknown;

// An ES module import copies the exports of `node:test`, so `test` is replaced before any module imports it.
const nodeTest = createRequire(import.meta.url)('node:test') as { test: unknown };
const test = nodeTest.test as typeof NodeTest.test;
const unused = new Set(exclusions.flatMap(({ tests }) => tests));
const counts = { forwarded: 0, local: 0, excluded: 0 };

function register(name: string, options: NodeTest.TestOptions, body: Body): void {
  const exclusion = exclusions.flatMap(({ tests }) => tests).find((start) => name.startsWith(start));
  if (exclusion !== undefined) {
    unused.delete(exclusion);
    counts.excluded++;
    return;
  }
  // A test of `topologies` already runs in a cluster, and would only repeat that run.
  if (topologies.some(([where]) => name.endsWith(` ${where}`))) return;
  test(`${name}, through a non-owner node`, options, async (t) => {
    MemoryCluster.created.length = 0;
    await body(t);
    for (const cluster of MemoryCluster.created) cluster.assertRouting();
    counts[MemoryCluster.created.some(({ hasForwarded }) => hasForwarded) ? 'forwarded' : 'local']++;
  });
}

MemoryDispatcher.topology = MemoryCluster;
const testFolder = fileURLToPath(new URL('../..', import.meta.url));
const words = process.env.NON_OWNER_FILES?.split(',') ?? [];
const tests: Parameters<typeof register>[] = [];
let file = '';
nodeTest.test = (title: string, ...rest: [Body] | [NodeTest.TestOptions, Body]) => {
  const [options, body] = rest.length === 1 ? [{}, ...rest] : rest;
  tests.push([`${file}: ${title}`, options, body]);
};
for (const path of selectFiles(testFolder, { suite: 'regular', words })) {
  file = relative(join(testFolder, 'dist'), path).replaceAll(sep, '/').replace('.test.js', '');
  const isSelected = FOLDERS.some((folder) => file.startsWith(folder)) && !file.startsWith(ADMIN);
  if (isSelected && USES_HARNESS.test(readFileSync(path, 'utf8'))) await import(pathToFileURL(path).href);
}
for (const each of tests) register(...each);

if (words.length === 0) {
  test('most tests cross the link between the nodes, and every exclusion names a test', (t) => {
    const { forwarded, local, excluded } = counts;
    t.diagnostic(`${forwarded} tests crossed the link between the nodes, ${local} did not, ${excluded} are excluded`);
    assert.ok(forwarded > 3 * (local + excluded), JSON.stringify(counts));
    assert.deepEqual([...unused], []);
  });
}
