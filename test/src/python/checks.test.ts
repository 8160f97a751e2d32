import { test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { newestPythonTool, pythonTool, requires } from '../support/requirements.js';
import { pytest, succeed } from './programs.js';

const tools = requires('python-tools');

test('the Python SDK passes ruff check and ruff format', tools, async (t) => {
  await succeed(t, [pythonTool('ruff'), 'check', '--no-cache']);
  await succeed(t, [pythonTool('ruff'), 'format', '--diff', '--no-cache']);
});

test('the Python SDK passes mypy --strict', tools, async (t) => {
  await succeed(t, [pythonTool('mypy'), '--strict', '--cache-dir', temporaryFolder(t)]);
});

test('the Python SDK passes its pytest suite', tools, (t) => pytest(t, pythonTool('pytest')));

// newest-python.long.ts runs the whole suite.
const VERSION_DEPENDENT = ['pydantic', 'models', 'undeclared_fields', 'lifetimes'].map(
  (name) => `tests/test_${name}.py`,
);

test(
  'the Python SDK passes its tests of models and cleanup on the newest Python, with Pydantic',
  requires('newest-python'),
  (t) => pytest(t, newestPythonTool('pytest'), ...VERSION_DEPENDENT),
);
