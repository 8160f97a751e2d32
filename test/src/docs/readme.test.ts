import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { follow } from './follow-readme.js';
import { read } from './repository.js';

test('the README does what it says, from a fresh folder', requires('git', 'npm', 'bash', 'coreutils'), async (t) => {
  const commands = await follow(t, read('README.md'), false);
  assert.ok(commands.length >= 7, commands.join('\n'));
});
