import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';

test('parameters accept undefined options with TypeScript 5', requires('typescript-5'), () => {
  const flags = '--noEmit --strict --exactOptionalPropertyTypes --skipLibCheck --module nodenext --target esnext';
  const args = [
    'tools/node_modules/typescript/bin/tsc',
    ...flags.split(' '),
    '--types',
    'node',
    'src/api/lenient-parameters.ts',
  ];
  const { stdout, status } = spawnSync(process.execPath, args, { cwd: new URL('../..', import.meta.url) });
  assert.deepEqual([String(stdout), status], ['', 0]);
});
