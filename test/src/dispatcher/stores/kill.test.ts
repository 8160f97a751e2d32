import { test } from 'node:test';
import { killRounds } from './kill.js';

test('every confirmed commit survives kill -9 intact and in order, over 3 rounds', (context) => killRounds(context, 3));
