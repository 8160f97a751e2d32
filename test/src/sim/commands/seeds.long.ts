import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';

test('commands keep their promises in 3,000 seeds', () => assertSeedsPass(3000, 100));
