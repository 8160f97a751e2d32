import { test } from 'node:test';
import { checkTransitions } from './transition-property.js';

test('a random change of the configuration is refused, or has exactly the planned effects on access and messages', (t) =>
  checkTransitions(t, [2, 4, 6, 9, 12, 159]));
