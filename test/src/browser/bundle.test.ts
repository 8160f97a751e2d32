import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import * as publisher from '@trunkline/publisher';
import * as subscriber from '@trunkline/subscriber';
import { build } from 'esbuild';
import * as pagePublisher from '../../../publisher-sdk/dist/browser.js';
import * as pageSubscriber from '../../../subscriber-sdk/dist/browser.js';
import { read, root } from '../docs/repository.js';

const ENTRIES = [
  'subscriber',
  'publisher',
  'react',
  'contract',
  'contract/subscriber',
  'contract/publisher',
  'contract/react',
];

/** Returns a minified browser bundle of all exports of an entry point, without React. */
async function bundle(entry: string) {
  const { outputFiles } = await build({
    stdin: { contents: `export * from '${entry}';`, resolveDir: root },
    bundle: true,
    minify: true,
    format: 'esm',
    platform: 'browser',
    external: ['react'],
    write: false,
    logLevel: 'silent',
  });
  return outputFiles[0]!;
}

test('the browser entry points export the same names as the Node.js entry points', () => {
  assert.deepEqual(Object.keys(pageSubscriber), Object.keys(subscriber));
  assert.deepEqual(Object.keys(pagePublisher), Object.keys(publisher));
});

for (const name of ['subscriber', 'publisher']) {
  test(`the ${name} SDK bundles for browsers without Node.js modules`, async () => {
    const { text } = await bundle(`@trunkline/${name}`);
    // A strict Content Security Policy forbids `eval` and `new Function`.
    assert.doesNotMatch(text, /\beval\(|new Function\b|\bFunction\(/);
  });
}

for (const entry of ENTRIES.map((name) => `trunkline/${name}`)) {
  test(`the browser bundle of ${entry} is within 5% of the size in the manual`, async (t) => {
    const row = new RegExp(`^\\| \`${entry}\` \\| ([\\d.]+) kB \\|`, 'm');
    const recorded = Number(row.exec(read('docs/performance.md'))?.[1]);
    const size = gzipSync((await bundle(entry)).contents).length / 1000;
    t.diagnostic(`${size} kB`);
    assert.ok(
      Math.abs(size - recorded) <= 0.05 * recorded,
      `${size} kB instead of ${recorded} kB: if the change is intended, update docs/performance.md`,
    );
  });
}

test('the served trunkline.js exports both SDKs, with type declarations', async () => {
  const served = new URL('../../../dispatcher/dist/web/', import.meta.url);
  const sdk = (await import(new URL('trunkline.js', served).href)) as Record<string, unknown>;
  for (const name of [...Object.keys(subscriber), 'connectProvider', 'Provider']) assert.ok(name in sdk, name);
  const types = await readFile(new URL('trunkline.d.ts', served), 'utf8');
  for (const name of Object.keys(sdk)) assert.match(types, new RegExp(`^export import ${name} = `, 'm'));
});
