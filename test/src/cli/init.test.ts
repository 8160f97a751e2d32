import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { logOf, temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript, trunkline } from '../support/command.js';

/** Creates a directory that contains only an installation of `trunkline`. */
function projectFolder(context: TestContext): string {
  const folder = temporaryFolder(context);
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(repository, join(folder, 'node_modules', 'trunkline'));
  return folder;
}

const names = ['trunkline.json', 'provide.mjs', 'subscribe.mjs'];

test('init creates a working dispatcher configuration, provider and subscriber', async (context) => {
  const cwd = projectFolder(context);
  const init = trunkline(context, ['init'], { cwd });
  assert.equal(await init.exited, 0, init.err);
  for (const name of names) assert.match(init.out, new RegExp(`^ {2}wrote ${name} `, 'm'));
  assert.match(
    init.out,
    /\n {2}npx trunkline dispatcher\n {2}node provide.mjs\n {2}node subscribe.mjs\n\nThe console is/,
  );
  const use = (from: string, to: string) => {
    for (const name of names) {
      writeFileSync(join(cwd, name), readFileSync(join(cwd, name), 'utf8').replaceAll(from, to));
    }
  };

  // Replace the default port with a free port.
  use('tcp://127.0.0.1:7400', 'tcp://127.0.0.1:0');
  use('127.0.0.1:7480', '127.0.0.1:0');
  const dispatcher = trunkline(context, ['dispatcher'], { cwd });
  const listening = () => logOf(dispatcher).find(({ msg }) => msg === 'listening');
  await dispatcher.until(() => listening() !== undefined, 'the dispatcher listens');
  assert.match(dispatcher.err, /^trunkline: using trunkline\.json from the current directory\n/);
  use('tcp://127.0.0.1:0', listening()!.address!);

  runScript(context, ['provide.mjs'], { cwd });
  const subscriber = runScript(context, ['subscribe.mjs'], { cwd });
  await subscriber.until(() => subscriber.lines.length >= 3, 'prices arrive');
  assert.match(subscriber.lines[0]!, /^ACME \d+\.\d\d$/);
  const { http } = logOf(dispatcher).find(({ msg }) => msg === 'HTTP port open')!;
  const page = await fetch(http as string, { headers: { accept: 'text/html' } });
  assert.match(await page.text(), /<title>.*Trunkline/);
});

test('init keeps existing files and links the configuration to its schema', async (context) => {
  const folder = projectFolder(context);
  mkdirSync(join(folder, 'shop'));
  writeFileSync(join(folder, 'shop', 'provide.mjs'), '// mine\n');
  const init = trunkline(context, ['init', 'shop'], { cwd: folder });
  assert.equal(await init.exited, 0, init.err);
  assert.match(init.out, /kept shop\/provide\.mjs/);
  assert.match(init.out, /Next, in shop, run each command in a separate terminal:/);
  assert.doesNotMatch(init.out, /npm install/);
  assert.equal(readFileSync(join(folder, 'shop', 'provide.mjs'), 'utf8'), '// mine\n');
  const [, schema] = /"\$schema": "([^"]+)"/.exec(readFileSync(join(folder, 'shop', 'trunkline.json'), 'utf8'))!;
  assert.equal(schema, '../node_modules/trunkline/config/schema/trunkline.schema.json');
  const check = trunkline(context, ['check'], { cwd: join(folder, 'shop') });
  assert.equal(await check.exited, 0, check.out);
  assert.match(check.out, /^trunkline\.json is valid$/m);
});

test('init prints installation instructions if the package cannot be imported', async (context) => {
  const folder = temporaryFolder(context);
  const init = trunkline(context, ['init', folder]);
  assert.equal(await init.exited, 0, init.err);
  assert.match(init.out, /\n {2}npm install \S+\n/);
  const file = trunkline(context, ['init', join(folder, 'provide.mjs')]);
  assert.equal(await file.exited, 1);
  assert.match(file.err, /^trunkline: cannot write .*provide\.mjs/);
});
