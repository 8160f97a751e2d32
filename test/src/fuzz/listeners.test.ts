import { test } from 'node:test';
import { fuzzDoors } from './listeners.js';
import { seededRandom } from './random.js';
import { fuzzToken } from './token.js';

test('changed HTTP requests and WebSocket frames are no fault of the dispatcher, and disturb nobody', (t) =>
  fuzzDoors(t, 20));

test('no token gets in but those that are known or signed', () => fuzzToken(seededRandom(1), 300));
