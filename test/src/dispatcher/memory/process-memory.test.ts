import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { requires } from '../../support/requirements.js';

const moduleUrl = (path: string) => import.meta.resolve(`../../../../dispatcher/dist/${path}.js`);

/** Runs a program in a process of its own, which must print no warning. Returns its `result`, converted to MiB. */
async function measure(body: string, ...flags: string[]): Promise<number> {
  const program = `
    import { fitCompilersTo, processMemory } from '${moduleUrl('daemon/process-memory')}';
    const probe = processMemory();
    ${body}
    console.log(String(result / 2 ** 20));`;
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [
    ...flags,
    '--input-type=module',
    '-e',
    program,
  ]);
  assert.equal(stderr, '');
  return Number.parseFloat(stdout);
}

/** Frees 56 MiB between buffers that stay in use, and trims the allocator. */
const TRIM = `
  globalThis.buffers = Array.from({ length: 2048 }, () => new Uint8Array(32_768).fill(1));
  for (let n = 0; n < buffers.length; n += 8) buffers.fill(null, n, n + 7);
  for (let round = 0; round < 2; round++) probe.collectGarbage();
  const before = probe.resident();
  probe.trimAllocator();
  const result = before - probe.resident();`;

test('a trim returns the memory between live buffers to the operating system', requires('glibc'), async () => {
  const released = await measure(TRIM);
  assert.ok(released > 40, `${released} MiB were released`);
});

test('a trim does nothing if the process may not call native functions', async () => {
  const released = await measure(TRIM, '--permission', '--allow-fs-read=*');
  assert.ok(released < 20, `${released} MiB were released`);
});

test("a store's thread counts against the limit until the store closes", async () => {
  const released = await measure(`
    import { mkdtempDisposableSync } from 'node:fs';
    import { SqliteStore } from '${moduleUrl('stores/sqlite/index')}';
    using folder = mkdtempDisposableSync(${JSON.stringify(join(tmpdir(), 'trunkline-memory-'))});
    const used = () => probe.used(2 ** 28, { releasable: 0 });
    const store = new SqliteStore({ directory: folder.path });
    await store.open();
    const before = used();
    await store.close();
    const result = before - used();`);
  assert.ok(released > 12 && released < 20, `${released} MiB were released`);
});

test('compiled code takes less memory under the smallest limit', async () => {
  const codeSize = (limit: number) => `
    import { getHeapCodeStatistics } from 'node:v8';
    fitCompilersTo(${limit});
    const before = getHeapCodeStatistics().code_and_metadata_size;
    globalThis.functions = Array.from({ length: 500 }, (_, n) => new Function('o', 'return o.a * ' + n + ' + o.b.length'));
    for (const warm of functions) [...Array(1500).keys()].forEach((a) => warm({ a, b: 'b' }));
    const result = getHeapCodeStatistics().code_and_metadata_size - before;`;
  const flags = ['--no-concurrent-recompilation', '--no-sparkplug'];
  const [small, large] = [await measure(codeSize(2 ** 28), ...flags), await measure(codeSize(2 ** 30), ...flags)];
  assert.ok(small < large / 2, `the code takes ${small} MiB instead of ${large}`);
});
