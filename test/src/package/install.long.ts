import assert from 'node:assert/strict';
import { appendFileSync, cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { repository } from '../support/command.js';
import { copyRepository, gitAddressOf } from '../support/repository-copy.js';
import { requires } from '../support/requirements.js';
import { assertWorks, Installation, pack } from './installation.js';
import { assertCompiles, settings } from './types.js';

test(
  'installs from a git URL, and strict programs compile with TypeScript 5.9 and 7',
  requires('npm-registry', 'git'),
  async (t) => {
    const installation = await Installation.of(
      t,
      gitAddressOf(copyRepository(t)),
      'typescript-5@npm:typescript@5.9',
      'typescript@7',
    );
    await assertWorks(installation);
    for (const compiler of ['typescript-5', 'typescript']) {
      const tsc = join(installation.folder, 'node_modules', compiler, 'bin', 'tsc');
      for (const setting of settings) await assertCompiles(t, installation, tsc, setting);
    }
  },
);

test('an installation from git fails if the build fails', requires('npm-registry', 'git'), async (t) => {
  const folder = copyRepository(t);
  appendFileSync(join(folder, 'proto', 'src', 'index.ts'), "export const wrong: number = 'text';\n");
  await assert.rejects(Installation.of(t, gitAddressOf(folder)), /error TS2322/);
});

test(
  'each workspace package installs from its own tarball and runs its README example',
  requires('npm-registry', 'git'),
  async (t) => {
    const folder = copyRepository(t);
    const { workspaces } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { workspaces: string[] };
    const tarballs: string[] = [];
    for (const workspace of workspaces) {
      cpSync(join(repository, workspace, 'dist'), join(folder, workspace, 'dist'), { recursive: true });
    }
    for (const workspace of workspaces) tarballs.push(await pack(t, folder, '--workspace', workspace));
    const installation = await Installation.of(t, '--ignore-scripts', ...tarballs);
    const address = await installation.startDispatcher([{ code: '1001-2001', name: 'all' }]);
    const programOf = (workspace: string) =>
      /^```js\n([\s\S]*?)^```/m
        .exec(readFileSync(join(folder, workspace, 'README.md'), 'utf8'))![1]!
        .replace('tcp://127.0.0.1:7400', address);

    installation.start('publisher.mjs', programOf('publisher-sdk'));
    assert.match(await installation.run('subscriber.mjs', programOf('subscriber-sdk')), /ACME[\s\S]*answer: 42/);
    assert.match(await installation.run('proto.mjs', programOf('proto')), /depth: 5/);
    const daemon = installation.start('dispatcher.mjs', programOf('dispatcher'));
    await daemon.until(() => daemon.out.includes('tcp://127.0.0.1:'), 'the embedded dispatcher listens');
    const schema = join(installation.folder, 'node_modules/@trunkline/dispatcher/dist/trunkline.schema.json');
    assert.equal(
      readFileSync(schema, 'utf8'),
      readFileSync(join(repository, 'config/schema/trunkline.schema.json'), 'utf8'),
    );
  },
);
