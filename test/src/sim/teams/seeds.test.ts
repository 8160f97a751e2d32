import { test } from 'node:test';
import { assertSeedsPass } from './simulation.js';

test('nothing reaches a removed member in 3 seeds', () => assertSeedsPass(3, 150));
