// The short form of react.long.ts, with the repository's libraries and without Vite.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { read } from '../../docs/repository.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { type RunningCommand, repository, runScript, trunkline } from '../../support/command.js';
import { createApplication } from './application.js';
import { applyTutorialEdits, edit } from './tutorial-edits.js';

const INIT = ['init', '--template', 'react'];
const manifestOf = (folder: string) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));

async function outputOf(command: RunningCommand, exit = 0): Promise<string> {
  assert.equal(await command.exited, exit, command.out + command.err);
  return command.out + command.err;
}

test('the template depends on the clone from which init ran, and on exact versions', async (t) => {
  const cwd = temporaryFolder(t);
  const output = await outputOf(trunkline(t, [...INIT, 'shop'], { cwd }));
  assert.match(output, /Next, in shop, run:\n\n {2}npm install\n {2}npm run dev\n$/);
  assert.match(readFileSync(join(cwd, 'shop/.gitignore'), 'utf8'), /^\/data\/$/m);

  const { dependencies, devDependencies } = manifestOf(join(cwd, 'shop'));
  const { trunkline: origin, ...libraries } = { ...dependencies, ...devDependencies };
  assert.equal(origin, `file:${resolve(repository)}`);
  const own = JSON.parse(read('package.json'));
  const tested = { ...own.dependencies, ...own.devDependencies };
  for (const [name, version] of Object.entries(libraries)) {
    assert.match(version as string, /^\d+\.\d+\.\d+$/, name);
    if (name in tested) assert.equal(version, tested[name], `${name} has another version in the repository`);
  }
});

test('init writes no part of the template if one of its files exists', async (t) => {
  const cwd = temporaryFolder(t);
  writeFileSync(join(cwd, 'package.json'), '{"name":"mine"}');
  symlinkSync('missing', join(cwd, 'index.html'));
  const output = await outputOf(trunkline(t, INIT, { cwd }), 1);
  assert.match(output, /nothing was written, to keep index\.html, package\.json; name a new directory/);
  assert.deepEqual(readdirSync(cwd).sort(), ['index.html', 'package.json']);
  assert.deepEqual(manifestOf(cwd), { name: 'mine' });
  assert.match(await outputOf(trunkline(t, [...INIT, 'package.json'], { cwd }), 1), /is not a directory/);
});

test('--from names the dependency, and its credentials are not printed', async (t) => {
  const cwd = temporaryFolder(t);
  const url = 'git+https://ada:secret@git.example/trunkline.git#v1';
  assert.doesNotMatch(await outputOf(trunkline(t, [...INIT, '--from', url], { cwd })), /secret/);
  assert.equal(manifestOf(cwd).dependencies.trunkline, url);
});

test('init refuses an unknown template, a version as the origin, and --from alone', async (t) => {
  const cwd = temporaryFolder(t);
  const refusalOf = (...args: string[]) => outputOf(trunkline(t, args, { cwd }), 2);
  assert.match(await refusalOf('init', '--template', 'vue'), /--template must be one of react/);
  assert.match(await refusalOf(...INIT, '--from', '^1.0.0'), /--from must be Trunkline's tarball, git URL or folder/);
  assert.match(await refusalOf('init', '--from', repository), /--from requires --template/);
  assert.deepEqual(readdirSync(cwd), []);
});

test('the application passes its own test and checks', async (t) => {
  const cwd = await createApplication(t);
  await outputOf(trunkline(t, ['contract', 'contract.ts', 'contract.json', '--check'], { cwd }));
  await outputOf(trunkline(t, ['check', '--production', '--without-secrets'], { cwd }));
  const args = ['--test', '--test-reporter=tap', 'backend/services.test.ts'];
  assert.match(await outputOf(runScript(t, args, { cwd })), /^# pass 1$/m);
  assert.equal(existsSync(join(cwd, 'data')), false);
});

test("the application compiles with the tutorial's edits, and a shared service must be declared public", async (t) => {
  const cwd = await createApplication(t);
  applyTutorialEdits(cwd);
  const withoutVite = {
    extends: './tsconfig.json',
    compilerOptions: { types: ['node'] },
    include: ['backend', 'page'],
  };
  writeFileSync(join(cwd, 'without-vite.json'), JSON.stringify(withoutVite));
  const tsc = join(repository, 'node_modules/typescript/bin/tsc');
  await outputOf(runScript(t, [tsc, '-p', 'without-vite.json'], { cwd }));

  edit(join(cwd, 'contract.ts'), (text) =>
    text.replace('total: value(1104, { authorize: member,', 'total: value(1104, {'),
  );
  await outputOf(trunkline(t, ['contract', 'contract.ts', 'contract.json'], { cwd }));
  const check = () => trunkline(t, ['check', '--production', '--without-secrets'], { cwd });
  assert.match(await outputOf(check(), 2), /can request "total" for any user/);
  edit(join(cwd, 'contract.ts'), (text) => text.replace('total: value(1104, {', '$& public: true,'));
  await outputOf(trunkline(t, ['contract', 'contract.ts', 'contract.json'], { cwd }));
  await outputOf(check());
});
