import { test } from 'node:test';
import { fuzzDoors } from './listeners.js';
import { seededRandom } from './random.js';
import { fuzzToken } from './token.js';

test('2000 more seeds of HTTP requests and WebSocket frames', (t) => fuzzDoors(t, 2000, 1000));

test('50,000 more tokens', () => fuzzToken(seededRandom(2), 50_000));
