// Clients and dispatchers of the first release interoperate with the current ones, in every combination.
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { converse } from './conversation.js';
import { nameNoFeatures } from './no-features.js';
import { buildReleased, today } from './versions.js';

const history = requires('git', 'git-history');
// The tests that use the released version are skipped if it cannot be built.
const released = history.skip ? today : await buildReleased();

test('peers that announce no features interoperate', (t) => {
  nameNoFeatures(t);
  return converse(t, { dispatchers: [today, today], provider: today, clients: [today, today] });
});

test('released SDKs work with the current dispatcher', history, (t) =>
  converse(t, { dispatchers: [today, today], provider: released, clients: [released, released] }),
);

test('current SDKs work with the released dispatcher', history, (t) =>
  converse(t, { dispatchers: [released, released], provider: today, clients: [today, today] }),
);

test('clients of both versions survive a dispatcher upgrade', history, (t) =>
  converse(t, { dispatchers: [released, today], provider: released, clients: [released, today] }),
);
