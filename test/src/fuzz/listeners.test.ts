import { test } from 'node:test';
import { fuzzListeners } from './listeners.js';
import { seededRandom } from './random.js';
import { fuzzToken } from './token.js';

test('mutated HTTP requests and WebSocket frames cause no internal error and do not affect other clients', (t) =>
  fuzzListeners(t, 20));

test('accepts only configured or correctly signed tokens', () => fuzzToken(seededRandom(1), 300));
