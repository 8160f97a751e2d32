import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';

test('answers are newer than their calls, and resends repeat no run, in 2,000 seeds', () => assertSeedsPass(2000, 100));
