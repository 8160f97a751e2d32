import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { root } from '../docs/repository.js';
import { run } from '../package/installation.js';
import { requires } from '../support/requirements.js';
import { startGuideDesk } from './guide-desk.js';

test(
  'the desk of the guide compiles, and follows commands and other writers',
  requires('postgresql', 'postgres-js'),
  async (t) => {
    const { cwd, round, commands } = await startGuideDesk(t);
    const options =
      '--ignoreConfig --strict --noEmit --skipLibCheck --allowImportingTsExtensions --module nodenext --types node';
    await run(
      t,
      cwd,
      process.execPath,
      join(root, 'node_modules/typescript/bin/tsc'),
      ...options.split(' '),
      'backend.ts',
    );
    await round('listener', true);
    assert.deepEqual([commands.shown > 0, commands.early, commands.failed], [true, 0, 0]);
  },
);
