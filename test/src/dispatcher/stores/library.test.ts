// Tests the choice between `node:sqlite` and the fallback package.
import assert from 'node:assert/strict';
import { isBuiltin } from 'node:module';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { runScript } from '../../support/command.js';
import { folder } from './damaged-files.js';

const once = fileURLToPath(new URL('./once.js', import.meta.url));

/** Returns Node.js arguments that run `code` before any other module, also in the store's worker thread. */
const first = (code: string) => ['--import', `data:text/javascript,${encodeURIComponent(code)}`];
const NO_SQLITE = first('process.getBuiltinModule = () => undefined;');
const NO_PACKAGE = first(
  `import Module from 'node:module';
   const resolve = Module._resolveFilename;
   Module._resolveFilename = (name, ...more) => resolve(name.replace('@photostructure/', '@missing/'), ...more);`,
);

/** Writes to a store in a child process. Returns whether the fallback package was loaded, and the stderr output. */
async function storing(context: TestContext, ...hooks: string[]): Promise<{ packaged: boolean; err: string }> {
  const child = runScript(context, [...hooks, once, folder(context)]);
  await child.exited;
  return { packaged: child.lines.some((name) => name.includes('photostructure')), err: child.err };
}

test('prefers node:sqlite to the fallback package, and prints no warning', async (context) => {
  assert.deepEqual(await storing(context), { packaged: !isBuiltin('node:sqlite'), err: '' });
});

test('uses the fallback package if node:sqlite is unavailable', async (context) => {
  assert.deepEqual(await storing(context, ...NO_SQLITE), { packaged: true, err: '' });
});

test('explains the requirements if no SQLite library is available', async (context) => {
  const { err } = await storing(context, ...NO_SQLITE, ...NO_PACKAGE);
  assert.match(err, /STORE_FAILED/);
  assert.match(err, /queues on disk need Node\.js 22\.13 or later, or the package @photostructure\/sqlite/);
});
