// Clients of the last release work with the current dispatcher.
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { runScenario } from './scenario.js';
import { buildRelease, current } from './versions.js';

const history = requires('git', 'git-history');
// The tests that use the released version are skipped if it cannot be built.
const released = history.skip ? current : await buildRelease('1.5.0');

test('released SDKs work with the current dispatcher', history, (t) =>
  runScenario(t, { dispatchers: [current, current], provider: released, clients: [released, released] }),
);

test('released clients survive a dispatcher upgrade', history, (t) =>
  runScenario(t, { dispatchers: [released, current], provider: released, clients: [released, released] }),
);
