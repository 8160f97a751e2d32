import { test } from 'node:test';
import { fuzzListeners } from './listeners.js';
import { seededRandom } from './random.js';
import { fuzzToken } from './token.js';

test('survives 2,000 more seeds of mutated HTTP requests and WebSocket frames', (t) => fuzzListeners(t, 2000, 1000));

test('rejects 50,000 more forged tokens', () => fuzzToken(seededRandom(2), 50_000));
