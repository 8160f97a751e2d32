import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { runScript } from '../../support/command.js';
import { opened } from './damaged-files.js';
import { chunk, commit, ranges, readAll, rejects } from './helpers.js';

const writer = fileURLToPath(new URL('./writer.js', import.meta.url));

test('a second process gets STORE_LOCKED and does not disturb the first', async (context) => {
  const directory = temporaryFolder(context);
  const child = runScript(context, [writer, directory]);
  await child.until(() => child.lines.length > 3, 'the writer commits');
  for (let start = 0; start < 2; start++) {
    await rejects(opened(context, directory).open(), 'STORE_LOCKED', /another process/);
  }
  const { length } = child.lines;
  await child.until(() => child.lines.length > length + 3, 'the writer keeps committing');
  await child.kill('SIGKILL');
  const { damages } = await opened(context, directory).open();
  assert.deepEqual(damages, []);
});

test('a second store in the same process gets STORE_LOCKED, and the first keeps its lock', async (context) => {
  const directory = temporaryFolder(context);
  const first = opened(context, directory);
  await first.open();
  await rejects(opened(context, directory).open(), 'STORE_LOCKED');
  const child = runScript(context, [writer, directory]);
  assert.notEqual(await child.exited, 0);
  assert.match(child.err, /STORE_LOCKED/);
  await first.commit(commit({ append: [chunk(1, 1)] }));
  assert.equal(ranges(await readAll(first, 1)), '1-1');
});

test('opens a store from a program run with --eval', async (context) => {
  const program = `import { SqliteStore } from ${JSON.stringify(import.meta.resolve('@trunkline/dispatcher/internal/stores'))};
    const store = new SqliteStore({ directory: ${JSON.stringify(temporaryFolder(context))} });
    console.log((await store.open()).damages.length);
    await store.close();`;
  const child = runScript(context, ['--input-type=module', '--eval', program]);
  assert.equal(await child.exited, 0, child.err);
  assert.equal(child.out, '0\n');
});

const endings: [string, string][] = [
  ['throws', `throw new Error('on purpose');`],
  ['rejects', `Promise.reject(new Error('on purpose'));`],
  ['exits', 'process.exit(3);'],
  ['sends an unsolicited reply and then throws', `parentPort.postMessage({ id: 99, value: 1 }); throw new Error();`],
];
for (const [what, code] of endings) {
  test(`a worker thread that ${what} fails all requests with STORE_FAILED without ending the process`, async (context) => {
    const script = join(temporaryFolder(context), 'worker.mjs');
    const answer = `parentPort.postMessage({ id: request.id, value: { records: [], queues: [], damages: [] } });`;
    writeFileSync(
      script,
      `import { parentPort } from 'node:worker_threads';
       parentPort.on('message', (request) => { if (request.kind === 'open') ${answer} else { ${code} } });`,
    );
    const store = new SqliteStore({ directory: temporaryFolder(context) }, pathToFileURL(script));
    await store.open();
    const asked = [
      store.commit(commit({ append: [chunk(1, 1)] })),
      store.commit(commit({ append: [chunk(1, 2)] })),
      store.read(1, 1, 1),
      store.usage(),
    ];
    await Promise.all(asked.map((one) => rejects(one, 'STORE_FAILED')));
    await rejects(store.commit(commit({})), 'STORE_FAILED');
    await store.close();
    await store.close();
  });
}

test('fails with STORE_FAILED if the worker thread cannot start', async (context) => {
  const store = new SqliteStore({ directory: temporaryFolder(context) }, pathToFileURL('/missing/worker.js'));
  await rejects(store.open(), 'STORE_FAILED');
  await store.close();
});
