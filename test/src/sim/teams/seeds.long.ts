import { test } from 'node:test';
import { assertSeedsPass } from './simulation.js';

test('nothing reaches a removed member in 200 seeds', () => assertSeedsPass(200, 150));
