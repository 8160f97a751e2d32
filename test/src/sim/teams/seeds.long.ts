import { test } from 'node:test';
import { assertSeedsPass } from './simulation.js';

test('nothing reaches a removed member in 25 seeds', () => assertSeedsPass(25, 150));
