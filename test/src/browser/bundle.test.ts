import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import * as publisher from '@trunkline/publisher';
import * as subscriber from '@trunkline/subscriber';
import { build } from 'esbuild';
import * as pagePublisher from '../../../publisher-sdk/dist/browser.js';
import * as pageSubscriber from '../../../subscriber-sdk/dist/browser.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const KB = 1000;

test('the browser entry points export the same names as the Node.js entry points', () => {
  assert.deepEqual(Object.keys(pageSubscriber), Object.keys(subscriber));
  assert.deepEqual(Object.keys(pagePublisher), Object.keys(publisher));
});

for (const name of ['subscriber', 'publisher']) {
  test(`the ${name} SDK bundles for browsers without Node.js modules, in at most 60 KB gzipped`, async () => {
    const { outputFiles } = await build({
      stdin: { contents: `export * from '@trunkline/${name}';`, resolveDir: root },
      bundle: true,
      minify: true,
      format: 'esm',
      platform: 'browser',
      write: false,
      logLevel: 'silent',
    });
    const { contents, text } = outputFiles[0]!;
    const { length } = gzipSync(contents);
    // The limit is meant to catch an accidental dependency. Raise it when the code itself outgrows it.
    assert.ok(length > 20 * KB && length <= 60 * KB, `${length} bytes`);
    // A strict Content Security Policy forbids `eval` and `new Function`.
    assert.doesNotMatch(text, /\beval\(|new Function\b|\bFunction\(/);
  });
}

test('the served trunkline.js exports both SDKs, with type declarations', async () => {
  const served = new URL('../../../dispatcher/dist/web/', import.meta.url);
  const sdk = (await import(new URL('trunkline.js', served).href)) as Record<string, unknown>;
  for (const name of [...Object.keys(subscriber), 'connectProvider', 'Provider']) assert.ok(name in sdk, name);
  const types = await readFile(new URL('trunkline.d.ts', served), 'utf8');
  for (const name of Object.keys(sdk)) assert.match(types, new RegExp(`^export import ${name} = `, 'm'));
});
