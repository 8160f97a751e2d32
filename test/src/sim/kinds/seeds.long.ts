import { test } from 'node:test';
import { assertSeedsPass } from './run-seeds.js';

test('values, events and tables without options are current in 1,000 seeds', () => assertSeedsPass(1000, 50));
