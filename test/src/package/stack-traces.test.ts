import assert from 'node:assert/strict';
import { appendFileSync, cpSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, runScript } from '../support/command.js';

const lib = join(repository, 'lib');

test('the bundles keep the names of classes', async (context) => {
  // Most classes are private to their chunk, so the test imports a copy that exports them.
  const copy = join(temporaryFolder(context), 'lib');
  cpSync(lib, copy, { recursive: true });
  for (const name of ['package.json', 'node_modules']) symlinkSync(join(repository, name), join(copy, '..', name));
  const chunks = readdirSync(copy).filter((name) => /^chunk-.*\.js$/.test(name));
  for (const file of chunks.map((name) => join(copy, name))) {
    const variables = [...readFileSync(file, 'utf8').matchAll(/(?:^|[;}])var\s([\w$]+)\s*=\s*class\b/gm)];
    appendFileSync(file, `export const allClasses = [${variables.map(([, name]) => name)}];`);
  }
  const names: string[] = [];
  for (const file of chunks) {
    const { allClasses } = await import(pathToFileURL(join(copy, file)).href);
    for (const { name } of allClasses) names.push(name);
  }
  assert.ok(names.includes('TrunklineError') && names.length > 500, names.join());
  assert.deepEqual(
    names.filter((name) => /^_|[a-z$]\d$/.test(name)),
    [],
  );
});

for (const flags of [[], ['--enable-source-maps']]) {
  test(`a logged stack trace names the source modules, with the flags [${flags}]`, async (context) => {
    const script = `import { createLog, Daemon } from ${JSON.stringify(pathToFileURL(join(lib, 'dispatcher-internal.js')))};
      await Daemon.start({ configuration: { services: 1 } }).catch((err) => createLog().log.error({ err }, 'failed'));`;
    const program = runScript(context, [...flags, '--input-type=module', '--eval', script]);
    assert.equal(await program.exited, 0, program.err);
    const { type, stack } = JSON.parse(program.err).err;
    assert.equal(type, 'ConfigurationError');
    assert.match(stack, /dispatcher\/src\/config\/origin\.ts:\d+:\d+/);
    assert.match(stack, /\.start \(.*dispatcher\/src\/daemon\/daemon\.ts:/);
    assert.doesNotMatch(stack, /\/lib\//);
  });
}
