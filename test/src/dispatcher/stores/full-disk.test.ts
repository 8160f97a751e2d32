import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { requires } from '../../support/requirements.js';
import { opened } from './damaged-files.js';
import { chunk, commit, readAll, record } from './helpers.js';
import { onSmallDisk, run } from './small-disk.js';

const script = fileURLToPath(new URL('./full-disk-scenario.js', import.meta.url));
const limited = fileURLToPath(new URL('./file-limit-scenario.js', import.meta.url));
const MIB = 1024 * 1024;

/** Runs the scenario with a file size limit of `blocks` times 512 bytes. */
async function withFileLimit(context: TestContext, blocks: number): Promise<void> {
  const directory = temporaryFolder(context);
  // Node.js ignores SIGXFSZ, so a write past the limit fails instead of killing the process.
  const shell = `ulimit -f ${blocks}; exec "$0" "$1" "$2"`;
  const { status, stdout, stderr } = run('sh', ['-c', shell, process.execPath, limited, directory]);
  assert.equal(status, 0, `${stdout}${stderr}`);
  const stored = Number(stdout);
  const store = opened(context, directory);
  const { records, queues, damages } = await store.open();
  assert.deepEqual(damages, []);
  assert.equal(record(records.get('group')), '100');
  assert.equal(queues[0]?.last, stored);
  await store.commit(commit({ append: [chunk(1, stored + 1)] }));
  assert.equal((await readAll(store, 1)).length, stored + 1);
}

test(
  'at the file size limit, rejects publishes, keeps storing acknowledgements and loses nothing',
  requires('sh'),
  (context) => withFileLimit(context, 16384),
);

test(
  'on a completely full 32 MiB disk, keeps storing acknowledgements and later resumes publishing',
  requires('sh', 'mount-namespaces'),
  (context) => {
    const directory = temporaryFolder(context);
    const { status, stdout, stderr } = onSmallDisk(directory, script, 'exec "$0" "$1" "$2/data" 67108864 "$2/filler"');
    assert.equal(status, 0, `${stdout}${stderr}`);
    const { stored, bytes } = JSON.parse(stdout);
    assert.ok(stored > 100);
    assert.ok(bytes <= 32 * MIB, `${bytes} bytes`);
  },
);

test(
  'stores new messages in the space of deleted ones while the file system is full',
  requires('sh', 'mount-namespaces'),
  (context) => {
    const scenario = fileURLToPath(new URL('./free-pages-scenario.js', import.meta.url));
    const command = 'exec "$0" "$1" "$2/data" "$2/filler"';
    const { status, stdout, stderr } = onSmallDisk(temporaryFolder(context), scenario, command);
    assert.equal(status, 0, `${stdout}${stderr}`);
  },
);
