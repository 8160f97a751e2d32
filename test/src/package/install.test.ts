import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, renameSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { build } from 'esbuild';
import { publint } from 'publint';
import { temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { assertContents } from './contents.js';
import { assertWorks, exported, Installation, packBuilt, run } from './installation.js';
import { assertCompiles } from './types.js';

test('the tarball installs into an empty folder without running scripts', requires('npm-registry'), async (t) => {
  const tarball = await packBuilt(t);
  const installation = await Installation.of(t, '--ignore-scripts', tarball);

  await t.test('it contains the required and linked files, and no tests, sources or build artifacts', async () => {
    const listed = await run(t, installation.folder, 'tar', '-tzf', tarball);
    const paths = listed
      .trim()
      .replaceAll(/^package\//gm, '')
      .split('\n');
    assertContents({ name: 'trunkline', folder: '.', size: statSync(tarball).size, paths });
    for (const path of ['proto/PROTOCOL.md', 'proto/schemas/trunkline.proto', 'config/schema/trunkline.schema.json']) {
      assert.ok(paths.includes(path), path);
    }
    assert.ok(paths.includes('deploy/trunkline.service'));
    const needSources = paths.filter((path) => /Dockerfile|compose\.yaml/.test(path));
    assert.deepEqual(needSources, []);
  });

  await t.test('the command line works with providers and subscribers written as ES modules and as CommonJS', () =>
    assertWorks(installation),
  );

  await t.test('init in another folder names the tarball, or no path if npm has no record of it', async (t) => {
    const binary = join(installation.folder, 'node_modules/trunkline/cli/bin/trunkline.js');
    const printed = async () =>
      /^ {2}npm install (.*)$/m.exec(await run(t, temporaryFolder(t), 'node', binary, 'init'))![1];
    assert.equal(await printed(), tarball);
    const record = join(installation.folder, 'node_modules/.package-lock.json');
    renameSync(record, `${record}.away`);
    t.after(() => renameSync(`${record}.away`, record));
    assert.equal(await printed(), 'ORIGIN');
  });

  await t.test('require and import return the same module for every entry point', async () => {
    const program = `const load = async (name) => {
      if (require(name) !== (await import(name))) throw new Error(name);
      console.log(name);
    };
    ${JSON.stringify(exported())}.reduce((before, name) => before.then(() => load(name)), Promise.resolve());`;
    assert.equal(await installation.run('load.cjs', program), `${exported().join('\n')}\n`);
  });

  await t.test('the SDKs bundle for browsers and for Node.js without warnings', async () => {
    const contents = `export { connect } from 'trunkline/subscriber';
      export { connect as provide } from 'trunkline/publisher';
      export { TrunklineError } from 'trunkline/proto';`;
    for (const platform of ['browser', 'node'] as const) {
      const stdin = { contents, resolveDir: installation.folder };
      const { warnings, outputFiles } = await build({ stdin, platform, format: 'esm', bundle: true, write: false });
      const { text } = outputFiles[0]!;
      assert.deepEqual(warnings, []);
      assert.equal(text.match(/\bthis\.name = "TrunklineError"/g)?.length, 1);
      assert.equal(text.includes('protobufjs'), platform === 'node');
    }
  });

  await t.test('the installed dispatcher starts its store thread, its sources process and its console', async () => {
    const source = { command: [process.execPath, '-p', '6 * 7'] };
    const services = [
      { code: 1001, source },
      { code: 4001, kind: 'queue' },
    ];
    const { address, http } = await installation.startDaemon({ services, dataDirectory: 'data', http: '127.0.0.1:0' });
    const program = `import { connect } from 'trunkline/subscriber';
      import { connect as provide } from 'trunkline/publisher';
      const [client, provider] = [await connect(process.argv[2]), await provide(process.argv[2])];
      await provider.publish(4001, 'job');
      await provider.close();
      console.log((await client.request(1001)).text());
      for (const path of ['/console/', '/trunkline.js']) console.log((await fetch(process.argv[3] + path)).status);
      await client.close();`;
    assert.equal(await installation.run('parts.mjs', program, address, http!), '42\n200\n200\n');
  });

  await t.test('publint reports nothing, and React is not installed', async () => {
    const modules = join(installation.folder, 'node_modules');
    assert.deepEqual((await publint({ pkgDir: join(modules, 'trunkline'), pack: false })).messages, []);
    assert.equal(existsSync(join(modules, 'react')), false);
  });

  await t.test('npx forwards the output and the exit code', requires('npx'), async () => {
    await assert.rejects(run(t, installation.folder, 'npx', '--no', 'trunkline', 'nothing'), {
      actual: 2,
      message: /unknown command nothing/,
    });
  });

  await t.test(
    'a dispatcher shuts down when the npx that started it is terminated',
    requires('npx', 'linux'),
    async () => {
      const file = installation.write('npx.json', JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services: [] }));
      const npx = spawn('npx', ['--no', 'trunkline', 'dispatcher', '--config', file], { cwd: installation.folder });
      const daemon = new RunningCommand(npx);
      await daemon.until(() => daemon.err.includes('dispatcher started'), 'the dispatcher has started');
      npx.kill('SIGTERM');
      await until(() => daemon.err.includes('dispatcher stopped'), 'the dispatcher has stopped', 30_000);
    },
  );

  await t.test('a strict TypeScript program compiles without additional type packages', () => {
    const typescript = createRequire(import.meta.url).resolve('typescript/package.json');
    return assertCompiles(t, installation, join(dirname(typescript), 'bin', 'tsc'));
  });

  await t.test('a bundle has one copy of an SDK that is both imported and required', async () => {
    const stdin = {
      contents: `export * from 'trunkline/subscriber'; console.log(require('trunkline/subscriber'));`,
      resolveDir: installation.folder,
    };
    for (const platform of ['browser', 'node'] as const) {
      const { metafile } = await build({ stdin, platform, format: 'esm', bundle: true, write: false, metafile: true });
      assert.doesNotMatch(Object.keys(metafile.inputs).join(), /lib\/commonjs/);
    }
  });

  await t.test('the SDKs work where require cannot load ES modules, as in Jest', async () => {
    const address = await installation.startDispatcher([{ code: 1 }]);
    const program = `Promise.all(['publisher', 'subscriber'].map((name) => require('trunkline/' + name).connect('${address}')))
      .then(async ([provider, client]) => {
        provider.provide(1, () => 42);
        console.log((await client.request(1)).text());
        await Promise.all([client.close(), provider.close()]);
      })`;
    assert.equal(
      await run(t, installation.folder, process.execPath, '--no-experimental-require-module', '--eval', program),
      '42\n',
    );
  });
});
