import { join } from 'node:path';
import { test } from 'node:test';
import { assertConforms } from '../conformance/suite.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { pythonTool, requires } from '../support/requirements.js';
import { FROM_SOURCE, SDK } from './programs.js';

test('the Python SDK passes every conformance case', requires('python-tools'), async (t) => {
  // Each case starts a driver, so the compiled modules are cached.
  const env = { ...FROM_SOURCE, PYTHONDONTWRITEBYTECODE: '', PYTHONPYCACHEPREFIX: temporaryFolder(t) };
  await assertConforms([pythonTool('python'), join(SDK, 'tests/driver.py')], env);
});
