import assert from 'node:assert/strict';
import { test } from 'node:test';
import { read } from '../docs/repository.js';
import { runScript } from '../support/command.js';
import { requires } from '../support/requirements.js';

const FILE = 'test/fixtures/contract-types/mistakes.mts';
const mistakes = read(FILE)
  .split('\n')
  .flatMap((line, index) => (/; \/\/ \d+ /.test(line) ? [index + 1] : []));
const OPTIONS = '--noEmit --strict --skipLibCheck --target es2022 --module nodenext --types node --pretty false';

for (const [version, compiler, options] of [
  ['oldest', ['test/tools/node_modules/typescript/bin/tsc'], requires('typescript-5')],
  ['newest', ['node_modules/typescript/bin/tsc', '--ignoreConfig'], {}],
] as const) {
  test(`the ${version} supported TypeScript refuses each mistake, and nothing else`, options, async (t) => {
    const tsc = runScript(t, [...compiler, ...OPTIONS.split(' '), FILE]);
    await tsc.exited;
    const errors = tsc.lines.filter((line) => /^\S/.test(line));
    const refused = errors.map((line) => (line.startsWith(FILE) ? Number(/\((\d+),/.exec(line)![1]) : line));
    assert.equal(mistakes.length, 40);
    assert.deepEqual([...new Set(refused)], mistakes, tsc.out);
    assert.match(tsc.out, /JSON cannot carry body\.rows\[\]\.at/);
    assert.match(tsc.out, /Type '"table"' is not assignable to type '"value"'/);
  });
}
