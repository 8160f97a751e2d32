import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { pythonTool, requires } from '../support/requirements.js';
import { CLEAN, succeed } from './programs.js';

const tools = requires('python-tools');

test('the Python SDK passes ruff check and ruff format', tools, async (t) => {
  await succeed(t, [pythonTool('ruff'), 'check', '--no-cache']);
  await succeed(t, [pythonTool('ruff'), 'format', '--diff', '--no-cache']);
});

test('the Python SDK passes mypy --strict', tools, async (t) => {
  await succeed(t, [pythonTool('mypy'), '--strict', '--cache-dir', temporaryFolder(t)]);
});

test('the Python SDK passes its pytest suite', tools, async (t) => {
  const options = ['-q', '-p', 'no:cacheprovider', '--basetemp', temporaryFolder(t)];
  const output = await succeed(t, [pythonTool('pytest'), ...options], { env: { ...CLEAN, NODE: process.execPath } });
  assert.match(output, /^\d+ passed in /m);
  t.diagnostic(`pytest: ${output.trim().split('\n').at(-1)}`);
});
